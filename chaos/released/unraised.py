"""Records what a release writes into the cluster of the release before it, while the feature level is not yet raised.

    unraised.py COMMIT PROGRAMS FORMER_COMMIT

It writes COMMIT/unraised/. The cluster keeps the ports of FORMER_COMMIT.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import record
import responses
import served
from contents import Contents
from programs import Programs


def issue_certificates(cluster: Path) -> None:
    """A recorded cluster has none."""
    plan = json.loads((cluster / "plan.json").read_text())
    name = f"dfs://{plan['cluster_id']}"

    def issue(subject: str, key: str, certificate: str, extensions: list[str], *signer: str) -> None:
        command = ["openssl", "req", "-x509", "-config", os.devnull, "-noenc", "-subj", f"/CN={subject}", *signer]
        command += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", key, "-out", certificate]
        command += [word for extension in extensions for word in ("-addext", extension)]
        subprocess.run(command, cwd=cluster, check=True, capture_output=True)

    issue("recording", "ca.key", "ca.pem", [f"subjectAltName=URI:{name}", "basicConstraints=critical,CA:TRUE"])
    for server in plan["servers"]:
        folder = server["id"]
        names = f"subjectAltName=URI:{name}/{server['role']}/{folder},DNS:localhost,IP:127.0.0.1"
        issue(folder, f"{folder}/key.pem", f"{folder}/cert.pem", [names], "-CA", "ca.pem", "-CAkey", "ca.key")


def main(commit: str, folder: str, former: str) -> None:
    target = record.HERE / commit / "unraised"
    target.mkdir()
    os.environ.update(record.SETTINGS)
    with tempfile.TemporaryDirectory() as work:
        programs = Programs(Path(folder).resolve(), Path(work, "cluster"))
        served.unpack(str(record.HERE / former / "data.tar.xz"), programs.cluster)
        issue_certificates(programs.cluster)
        try:
            programs.dfsctl("dev", "up", "--detach", f"--data-dir={programs.cluster}")
            levels = programs.dfsctl("cluster", "feature-level")
            assert levels["feature_level"] < levels["feature_level_supported"], levels
            recorded = record.HERE / former / "responses.json"
            responses.main(str(programs.folder), str(programs.cluster), str(recorded))
            contents = Contents(programs)
            contents.before_a_raise()
            # A backup has the record of the one before it, which must name the same folder.
            for _ in range(2):
                programs.dfsctl("cluster", "backup", "backup")
            # Lists of buckets and figures of usage have changed with the new files.
            entries = [
                {"command": entry["command"], "response": responses.response(programs, entry["command"])}
                for entry in json.loads(recorded.read_text())
            ]
            for entry in entries:
                entry["response"].pop("error", None)
            record.write_responses(entries + contents.responses(), target)
            programs.dfsctl("dev", "kill", "m3", "n3")
        finally:
            programs.run("dfsctl", "dev", "down")
        record.pack(programs.cluster, target / "data.tar.xz")


if __name__ == "__main__":
    main(*sys.argv[1:])
