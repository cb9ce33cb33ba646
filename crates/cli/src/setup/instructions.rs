//! The commands that bring the files to the nodes: with `ssh` to machines, and with `kubectl` to pods.

use super::cluster::Cluster;
use super::files::quoted;
use super::host::Host;
use super::kubernetes::replicas;
use super::plan::Node;

/// The number of replicas in `deploy/kubernetes`.
const REPLICAS: usize = 3;

/// Prints how to start a new cluster, and introduces the commands that use it.
pub(super) fn print_start(cluster: &Cluster) {
    eprintln!("\nStart the nodes:");
    match cluster.kubernetes() {
        Some(stateful_set) => {
            eprintln!("  kubectl apply -k deploy/kubernetes\n  {}", apply_command(cluster));
            if cluster.nodes().len() != REPLICAS {
                eprintln!("  {}", stateful_set.scale(hosts(cluster)));
            }
            eprintln!("To use Helm instead, see docs/operate/kubernetes.md.");
            eprintln!("\nWhen the pods are ready, use the cluster from this machine:");
            eprintln!("  {}", stateful_set.port_forward());
        }
        None => {
            cluster.nodes().iter().for_each(|node| eprintln!("  {}", start_command(cluster, node)));
            eprintln!("\nThen use the cluster from this machine:");
        }
    }
}

/// Prints how to start a further node, and introduces the commands that add it.
pub(super) fn print_join(cluster: &Cluster, node: &Node) {
    eprintln!("\nStart the node:");
    match cluster.kubernetes() {
        Some(stateful_set) => {
            eprintln!("  {}\n  {}", apply_command(cluster), stateful_set.scale(hosts(cluster)));
            eprintln!("\nIf the pod has run a node that you have removed, delete its data:");
            eprintln!("  {}", stateful_set.wipe(&node.host));
            eprintln!("\nThen add it to the cluster:\n  {}", stateful_set.port_forward());
        }
        None => eprintln!("  {}\n\nThen add it to the cluster:", start_command(cluster, node)),
    }
}

/// Prints how to continue with the pod of a removed node.
pub(super) fn print_removal(cluster: &Cluster, node: &Node) {
    let Some(stateful_set) = cluster.kubernetes() else { return };
    let add = cluster.command(&format!("add {}", node.host));
    eprintln!("\nTo replace the node, run:\n  {add}");
    // A set can only lose its last pods.
    if replicas([&node.host].into_iter()) > replicas(hosts(cluster)) {
        eprintln!("\nTo continue without it, run:\n  {}", stateful_set.scale(hosts(cluster)));
        eprintln!("  {}\n  {}", stateful_set.wipe(&node.host), apply_command(cluster));
    }
}

pub(super) fn print_restart(cluster: &Cluster) {
    eprintln!("\nThen restart one node at a time, so that they accept the new names.");
    if let Some(stateful_set) = cluster.kubernetes() {
        eprintln!("  {}", stateful_set.restart());
    }
}

/// Returns the command that starts a node, after copying its files if it is on another machine.
fn start_command(cluster: &Cluster, node: &Node) -> String {
    if node.host.is_loopback() {
        let config = cluster.node_folder(node).join("ferry.toml");
        return format!("ferry serve --config {}", quoted(&config));
    }
    let files = ["ferry.toml", "certificate.pem", "key.pem", "authority.pem"];
    copy_command(cluster, node, &files, " && systemctl enable --now ferry")
}

/// Returns the command that copies files of a node to its machine, and then runs `next` there.
fn copy_command(cluster: &Cluster, node: &Node, files: &[&str], next: &str) -> String {
    let (folder, host, files) = (cluster.node_folder(node), &node.host, files.join(" "));
    format!(
        "tar c -C {} {files} | ssh root@{host} 'mkdir -p /etc/ferry && tar x -C /etc/ferry && \
         chown -R ferry /etc/ferry{next}'",
        quoted(&folder)
    )
}

/// Prints the files that have to be copied to the nodes.
pub(super) fn print_copies(cluster: &Cluster, files: &[&str]) {
    if cluster.kubernetes().is_some() {
        eprintln!("\nUpdate the Secret. Kubernetes can take two minutes to pass it to the pods:");
        return eprintln!("  {}", apply_command(cluster));
    }
    let remote = cluster.nodes().iter().filter(|node| !node.host.is_loopback());
    let mut commands = remote.map(|node| copy_command(cluster, node, files, ""));
    if let Some(first) = commands.next() {
        eprintln!("\nCopy the files to the nodes, which use them within 10 seconds:\n  {first}");
        commands.for_each(|command| eprintln!("  {command}"));
    } else {
        eprintln!("\nThe nodes use the files in {} within 10 seconds.", cluster.folder().display());
    }
}

fn apply_command(cluster: &Cluster) -> String {
    format!("kubectl apply -f {}", quoted(&cluster.secret()))
}

fn hosts(cluster: &Cluster) -> impl Iterator<Item = &Host> {
    cluster.nodes().iter().map(|node| &node.host)
}
