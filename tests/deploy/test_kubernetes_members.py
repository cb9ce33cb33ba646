"""Changes the pods and the members of a cluster in Kubernetes, under load."""

import ipaddress
import re
import ssl

from control_plane import get
from drills import (
    HOSTS,
    PAGE,
    UPGRADE,
    assert_no_crash,
    install,
    nodes,
    under_load,
    wait_for_members,
)
from machines import ADDRESSES
from sandbox import repetition, wait_for
from terminal import blocks

pytestmark = repetition


def addresses():
    return {name: pod["status"].get("podIP") for name, pod in nodes().items()}


def test_pods_swap_their_addresses_and_load_a_renewed_secret(operator, machines):
    install(operator)
    before, machine = addresses(), {name: it["spec"]["nodeName"] for name, it in nodes().items()}
    with under_load(operator) as load:
        # The remaining node remembers addresses at which the other node answers now.
        operator.run(f"kubectl cordon {' '.join(machines.names)}")
        try:
            operator.run("kubectl -n ferry delete pod/ferry-0 pod/ferry-1")
            for pod, address in [("ferry-0", before["ferry-1"]), ("ferry-1", before["ferry-0"])]:
                previous = ipaddress.ip_address(address) - 1
                (ADDRESSES / "pods/last_reserved_ip.0").write_text(str(previous))
                operator.run(f"kubectl uncordon {machine[pod]}")
                assert wait_for("an address", lambda pod=pod: addresses().get(pod)) == address
        finally:
            operator.run(f"kubectl uncordon {' '.join(machines.names)}")
        wait_for_members(operator, [1, 2, 3])
        load.wait_for_progress()

        operator.follow(PAGE, "Renew the certificates")
        for node, name in enumerate(sorted(before), 1):
            new = (operator.folder / f"ferry-setup/node-{node}/certificate.pem").read_text()
            at = (addresses()[name], 7101)
            wait_for(HOSTS[node - 1], lambda at=at, new=new: ssl.get_server_certificate(at) == new)
    assert_no_crash()


def test_a_leader_that_loses_its_volume_is_replaced_without_a_failed_call(operator):
    install(operator)
    operator.run("ferry cluster transfer 2")
    with under_load(operator):
        operator.run(
            "kubectl -n ferry delete --grace-period 1 --wait=false pvc/data-ferry-1 pod/ferry-1"
        )
        logs = "kubectl -n ferry logs ferry-1"
        wait_for("the crash", lambda: "node 2 with another disk" in operator.run(logs, check=False))
        assert "docs/operate/kubernetes.md" in operator.run(f"{logs} || {logs} --previous")
        operator.follow(PAGE, "Replace a lost volume")
        wait_for_members(operator, [1, 3, 4])
    # The new node has all tasks, and can lead.
    operator.run("ferry cluster transfer 4")
    assert "hello" in operator.run("ferry dequeue mail")
    (steps,) = blocks(PAGE, "Replace a lost volume")
    for command in re.findall(r"(?m)^kubectl.*pvc/data-ferry-1.*|^ferry cluster add.*:7201", steps):
        assert command in operator.messages
    assert "members have changed" in operator.refused(f"{UPGRADE} --set restore=true")


def test_a_cluster_grows_to_five_nodes_and_shrinks_again(operator, machines):
    install(operator)
    machines.grow_to(5)
    machines.add_volumes(1)
    with under_load(operator):
        operator.follow(PAGE, "Grow to five nodes")
        wait_for_members(operator, [1, 2, 3, 4, 5])
        assert "has files for 5 pods" in operator.refused(UPGRADE)
        operator.run(f"{UPGRADE} --set podsInSecret=5 --wait")
        operator.follow(PAGE, "Shrink to three nodes")
        operator.run(f"{UPGRADE} --wait")
        wait_for_members(operator, [1, 2, 3])
    assert len(get("pvc")["items"]) == 3
    assert_no_crash()
