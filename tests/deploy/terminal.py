"""Types the commands of the manual in a folder that looks like the repository."""

import contextlib
import json
import os
import re
import signal
import subprocess

from sandbox import FERRY, PATIENCE, REPOSITORY

PRELUDE = f"""
trap 'env -0 > "$SAVED_VARIABLES"' EXIT
ferry() {{
    while [[ "$FERRY_SERVER" = https://localhost:7101 && "$1" != @(setup|inspect) ]]; do
        ! curl --insecure --silent --max-time 5 https://localhost:7101/livez >/dev/null || break
        sleep 0.2
    done
    case "$*" in
        setup* | *--timeout-ms*) {FERRY} "$@" ;;
        *) {FERRY} --request-timeout 2m "$@" ;;
    esac
}}
# A forwarded port ends with its pod, and the manual says to start it again.
kubectl() {{
    [[ "$*" = *port-forward* ]] || {{ command kubectl "$@"; return; }}
    while sleep 0.1; do command kubectl "$@" &>/dev/null || true; done
}}
"""


def blocks(page, heading):
    """Returns the `sh` blocks of a section of a page in docs/operate."""
    text = (REPOSITORY / "docs/operate" / page).read_text()
    section = re.search(rf"(?ms)^##+ {heading}\n(.*?)(?=^##+ |\Z)", text)
    found = re.findall(r"(?ms)^```sh\n(.*?)^```", section[1])
    assert found, f"{page} has no commands below {heading}"
    return found


class Terminal:
    """Keeps exported variables from one call to the next, and background jobs until `close`."""

    def __init__(self, folder):
        self.folder = folder
        self.env = os.environ | {"HOME": str(folder), "SAVED_VARIABLES": str(folder / "variables")}
        self.messages = ""
        """The stderr of all commands."""
        self._groups = []
        (folder / "deploy").symlink_to(REPOSITORY / "deploy")

    def follow(self, page, heading):
        """Runs all commands of a section, and returns the output of the last block."""
        return [self.run(block) for block in blocks(page, heading)][-1]

    def run(self, script, check=True):
        """Returns the output of commands."""
        status, output, messages = self._run(script)
        assert status == 0 or not check, f"{script}\n{output}{messages}"
        return output

    def refused(self, script):
        """Returns the messages of commands that must fail."""
        status, output, messages = self._run(script)
        assert status != 0, f"{script}\n{output}{messages}"
        return messages

    def json(self, script):
        return json.loads(self.run(script))

    def close(self):
        for group in self._groups:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)

    def _run(self, script):
        # Background jobs would keep pipes open.
        paths = [self.folder / f"{name}-{len(self._groups)}" for name in ["stdout", "stderr"]]
        with paths[0].open("w") as output, paths[1].open("w") as messages:
            process = subprocess.Popen(
                ["bash", "-eo", "pipefail", "-c", PRELUDE + script],
                cwd=self.folder,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=messages,
                start_new_session=True,
            )
        self._groups.append(process.pid)
        try:
            status = process.wait(2 * PATIENCE)
        finally:
            output, messages = (path.read_text(errors="replace") for path in paths)
            print(f"$ {script.strip()}\n{output[-6000:]}{messages[-3000:]}")
        saved = (self.folder / "variables").read_text().split("\0")[:-1]
        self.env = dict(it.split("=", 1) for it in saved)
        self.messages += messages
        return status, output, messages
