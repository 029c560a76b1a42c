"""The script of the sidecar `certificates`, on a folder that changes as the kubelet changes a mounted Secret."""

import os
import pathlib
import subprocess
import tempfile
import unittest

SCRIPT = pathlib.Path(__file__).resolve().parent.parent / "chart/files/copy-certificate.sh"


def publish(folder, version, files):
    (folder / version).mkdir()
    for name, text in files.items():
        (folder / version / name).write_text(text)
    (folder / "..new").symlink_to(version)
    (folder / "..new").replace(folder / "..data")
    for name in files:
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")


class Sidecar(unittest.TestCase):
    def test_it_waits_for_its_certificate_follows_changes_and_copies_no_other_key(self):
        secret, own = (pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())) for _ in range(2))
        files = {"ca.pem": "ca\n", "chunk-0.pem": "other\n", "chunk-0.key": "other key\n"}
        publish(secret, "..1", files)
        env = os.environ | {"FROM": str(secret), "TO": str(own), "POD": "chunk-1", "PERIOD": "0.05"}
        sidecar = self.enterContext(subprocess.Popen(
            ["timeout", "--foreground", "300", "bash", SCRIPT],
            env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT))
        self.addCleanup(sidecar.terminate)

        def expect(line):
            self.assertTrue(any(line in printed for printed in sidecar.stdout), line)

        expect("waiting for")
        self.assertEqual(list(own.iterdir()), [])
        for version in ("..2", "..3"):
            publish(secret, version, files | {"chunk-1.pem": f"cert{version}\n", "chunk-1.key": "key\n"})
            expect("copied chunk-1.pem")
            self.assertEqual({file.name: file.read_text() for file in own.iterdir()},
                             {"ca.pem": "ca\n", "cert.pem": f"cert{version}\n", "key.pem": "key\n"})
        self.assertEqual((own / "key.pem").stat().st_mode & 0o777, 0o600)
