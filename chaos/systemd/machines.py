"""Debian machines with a real systemd, in containers of systemd-nspawn.

A site is one set of mount, network and process namespaces. Its machines, their disks and the bridge between them exist
only there, so no route leads out, and the kernel removes all of it with the site's first process. Only the site's
folder and its cgroups outlast that.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import uuid
from pathlib import Path

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
ADDRESSES = {"offsite": "198.18.77.1", "a": "198.18.77.11", "b": "198.18.77.12", "c": "198.18.77.13"}
HOSTS = "127.0.0.1 localhost\n" + "".join(f"{ip} {name}.example {name}\n" for name, ip in ADDRESSES.items())
# The name in the operator's own certificate.
HOSTS += f"{ADDRESSES['a']} files.example.com\n"
# Only something that hangs takes so long.
PATIENCE = 300
PROGRAMS = {
    "systemd-nspawn": "systemd-container",
    "ip": "iproute2",
    "mkfs.ext4": "e2fsprogs",
    "pgrep": "procps",
    "openssl": "openssl",
    "dpkg-deb": "dpkg",
}
FIRST_PROCESS = f"""
mount -t tmpfs -o mode=755 run /run
mount --bind "$0/hosts" /etc/hosts
ip link set lo up
ip link add name switch type bridge
ip address add {ADDRESSES["offsite"]}/24 dev switch
ip link set dev switch up
echo up
exec >/dev/null 2>&1
"$@"
exit 0
"""


def lack(what):
    """Ends as the project's scripts do where the machine cannot run them."""
    print(f"error: {what}", file=sys.stderr)
    sys.exit(69)


def call(*words, **options):
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, **options)
    assert done.returncode == 0, f"{done.args}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def until(what, check, patience=PATIENCE):
    """Repeats `check` while one of its assertions fails, and returns its result."""
    deadline = time.monotonic() + patience
    while True:
        try:
            return check()
        except AssertionError as error:
            if time.monotonic() > deadline:
                raise AssertionError(f"waited {patience} s for {what}: {error}") from None
        time.sleep(1)


def hierarchies():
    """Those in which systemd keeps track of processes."""
    top = Path("/sys/fs/cgroup")
    if (top / "cgroup.controllers").exists():
        return [top]
    if not (top / "unified/cgroup.procs").exists():
        lack("cgroup v2 is mounted neither at /sys/fs/cgroup nor at /sys/fs/cgroup/unified")
    return [top / name for name in ("unified", "systemd") if (top / name).exists()]


def remove_cgroup(name):
    def attempt():
        for hierarchy in hierarchies():
            for folder, _, _ in os.walk(hierarchy / name, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(folder)
            assert not (hierarchy / name).exists(), "it has processes"

    until(f"the end of the cgroup {name}", attempt, 60)


def check_host():
    if os.geteuid() != 0:
        lack("it boots containers, which needs root")
    for program, package in PROGRAMS.items():
        if not shutil.which(program, path=PATH):
            lack(f"{program} is not installed (apt-get install {package})")
    if not all(os.access(hierarchy, os.W_OK) for hierarchy in hierarchies()):
        lack("/sys/fs/cgroup is read-only (in a container, use --privileged)")
    if not Path("/dev/loop-control").exists():
        lack("there are no loop devices")


class Site:
    def __init__(self, folder):
        self.folder = folder
        # All machines see it as /share.
        self.share = folder / "share"
        self.holder = None

    def exists(self):
        return (self.folder / "cgroup").exists()

    def cgroup(self):
        return (self.folder / "cgroup").read_text()

    def create(self, debian, keep):
        """Unless it is to be kept, the site ends with this process, even after kill -9."""
        (self.folder / "cgroup").write_text(f"dfs-site-{uuid.uuid4().hex[:12]}")
        self.share.mkdir()
        (self.folder / "debian").symlink_to(debian)
        (self.folder / "hosts").write_text(HOSTS)
        unshare = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        self.holder = subprocess.Popen(
            [*unshare, "bash", "-ec", FIRST_PROCESS, self.folder, *(["sleep", "infinity"] if keep else ["cat"])],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={"PATH": PATH},
            start_new_session=True,
        )
        (self.folder / "pid").write_text(str(self.holder.pid))
        if (said := self.holder.stdout.readline()) != b"up\n":
            lack(f"namespaces and a bridge cannot be made: {said.decode().strip()}")

    def pid(self):
        """None if the site has ended: another process may have its number by now."""
        with contextlib.suppress(OSError):
            pid = int((self.folder / "pid").read_text())
            if bytes(self.folder) in Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0"):
                return pid
        return None

    def enter(self):
        """The words before a command that is to run in the site."""
        pid = self.pid()
        assert pid, f"the site in {self.folder} has ended: remove it"
        return ["nsenter", f"--target={pid}", "--mount", "--net", f"--pid=/proc/{pid}/ns/pid_for_children"]

    def remove(self):
        def has_ended():
            assert not self.pid()

        # unshare ends after the site's first process, and that one after all others.
        if pid := self.pid():
            first = subprocess.run(["pgrep", "--parent", str(pid)], capture_output=True).stdout
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(first or pid), signal.SIGKILL)
            until("the end of the site", has_ended, 60)
        if self.holder:
            self.holder.wait()
        if self.exists():
            remove_cgroup(self.cgroup())
        # The site's mounts are not visible here, so this cannot reach into the cached Debian.
        shutil.rmtree(self.folder)


class Command:
    """A line that runs in root's shell on a machine."""

    def __init__(self, machine, line):
        self.title = f"{machine.name}# {line}"
        self.transcript = machine.site.folder / "transcript"
        self.files = [tempfile.TemporaryFile(dir="/run") for _ in range(2)]
        self.started = time.monotonic()
        self.process = subprocess.Popen(
            machine.shell(line), stdin=subprocess.DEVNULL, stdout=self.files[0], stderr=self.files[1]
        )

    def read(self, index):
        return os.pread(self.files[index].fileno(), 1 << 24, 0).decode(errors="replace")

    @property
    def stdout(self):
        return self.read(0)

    @property
    def text(self):
        return self.read(0) + self.read(1)

    def wait(self, code=0):
        """With None, any exit code will do."""
        try:
            self.code = self.process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self.title}\n{self.text}[hangs]") from None
        record = f"{self.title}\n{self.text}[exit {self.code} after {time.monotonic() - self.started:.1f} s]\n"
        with self.transcript.open("a") as transcript:
            transcript.write(record)
        assert code in (None, self.code), record
        return self


class Machine:
    """For use inside the site. All its state is in files, so that a later process can go on with it."""

    def __init__(self, site, name):
        self.site, self.name = site, name
        self.folder = site.folder / name
        self.root = self.folder / "root"
        self.cgroup = f"{site.cgroup()}/{name}"

    def create(self, disks):
        """A new installation of Debian. Each of `disks` is an empty ext4 on a device of its own, not yet mounted."""
        self.destroy()
        for folder in ("upper", "work", "root", "disks"):
            (self.folder / folder).mkdir(parents=True)
        layers = f"lowerdir={self.site.folder}/debian,upperdir={self.folder}/upper,workdir={self.folder}/work"
        self.mount("-t", "overlay", "-o", layers, "overlay", self.root)
        for disk in disks:
            image, mounted = self.folder / f"{disk}.img", self.folder / "disks" / disk
            mounted.mkdir()
            call("mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", image, "8G")
            self.mount("-o", "loop,noinit_itable", image, mounted)
        # As Debian's installer writes it, the machine's own name is a loopback address.
        hosts = HOSTS.replace(f"{ADDRESSES[self.name]} {self.name}.", f"127.0.1.1 {self.name}.")
        files = {"hostname": self.name, "machine-id": uuid.uuid4().hex, "hosts": hosts, "resolv.conf": "", "fstab": ""}
        for name, text in files.items():
            (self.root / "etc" / name).write_text(text + "\n")
        # dpkg would sync each of the package's files.
        (self.root / "etc/dpkg/dpkg.cfg.d/quick").write_text("force-unsafe-io\n")
        if not Path("/run/netns", self.name).exists():
            call("ip", "netns", "add", self.name)
            call("ip", "link", "add", f"to-{self.name}", "type", "veth", "peer", "name", "eth0", "netns", self.name)
            call("ip", "link", "set", f"to-{self.name}", "master", "switch", "up")
            call("ip", "-n", self.name, "address", "add", f"{ADDRESSES[self.name]}/24", "dev", "eth0")
            for link in ("lo", "eth0"):
                call("ip", "-n", self.name, "link", "set", link, "up")

    def mount(self, *words):
        try:
            call("mount", *words)
        except AssertionError as error:
            lack(f"overlays and disk images cannot be mounted in {self.site.folder}: {' '.join(str(error).split())}")

    def boot(self):
        groups = [hierarchy / self.cgroup for hierarchy in hierarchies()]
        for group in groups:
            group.mkdir(parents=True, exist_ok=True)
        enter = "".join(f"echo $$ >{group}/cgroup.procs; " for group in groups)
        nspawn = [
            *["systemd-nspawn", "--quiet", "--boot", "--register=no", "--keep-unit", "--console=read-only"],
            *["--link-journal=no", "--resolv-conf=off", "--timezone=off", "--settings=no"],
            f"--directory={self.root}",
            f"--machine={self.name}",
            f"--network-namespace-path=/run/netns/{self.name}",
            f"--bind={self.folder}/disks:/disks",
            f"--bind-ro={self.site.share}:/share",
            *[f"--bind={device}" for device in ("/dev/fuse", "/dev/autofs") if Path(device).exists()],
        ]
        with (self.folder / "console").open("w") as console:
            process = subprocess.Popen(
                ["sh", "-ec", enter + 'exec "$@"', "sh", *nspawn],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                env={"PATH": PATH, "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1"},
                start_new_session=True,
            )
        (self.folder / "pid").write_text(str(process.pid))

        def has_booted():
            if process.poll() is not None:
                lack(f"systemd-nspawn has ended: {' '.join((self.folder / 'console').read_text().split())[-500:]}")
            state = self.run("systemctl is-system-running --wait", None).stdout.strip()
            assert state in ("running", "degraded"), state

        until(f"{self.name} to boot", has_booted)

    def leader(self):
        """The process id of the machine's systemd, or None while it is off."""
        if not (self.folder / "pid").exists():
            return None
        words = ["pgrep", "--exact", "--parent", (self.folder / "pid").read_text(), "systemd"]
        found = subprocess.run(words, capture_output=True).stdout.split()
        return int(found[0]) if found else None

    def stop(self, how):
        def is_off():
            assert not self.leader()

        if leader := self.leader():
            os.kill(leader, how)
            until(f"{self.name} to stop", is_off)
        remove_cgroup(self.cgroup)
        (self.folder / "pid").unlink(missing_ok=True)

    def power_off(self):
        self.stop(signal.SIGRTMIN + 4)

    def destroy(self):
        """The machine dies at once, with all its disks."""
        self.stop(signal.SIGKILL)
        for mounted in [self.root, *self.folder.glob("disks/*")]:
            if mounted.is_mount():
                call("umount", mounted)
        if self.folder.exists():
            shutil.rmtree(self.folder)

    def shell(self, line):
        leader = self.leader()
        assert leader, f"{self.name} is off"
        environment = [f"PATH={PATH}", "HOME=/root", "LANG=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"]
        nsenter = ["nsenter", f"--target={leader}", "--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd"]
        return [*nsenter, "env", "-i", *environment, "bash", "-o", "pipefail", "-ec", f"cd; {line}"]

    def start(self, line):
        return Command(self, line)

    def run(self, line, code=0):
        return self.start(line).wait(code)

    def attach(self, disk, mount_point):
        """Mounts a disk in place of whatever is there, also for later boots."""
        self.run(
            f"mkdir -p {mount_point}; ! mountpoint -q {mount_point} || umount --lazy {mount_point}; "
            f"sed -i '\\# {mount_point} #d' /etc/fstab; "
            f"echo '/disks/{disk} {mount_point} none bind,nofail 0 0' >>/etc/fstab; "
            f"systemctl daemon-reload; mount {mount_point}"
        )
