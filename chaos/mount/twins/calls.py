"""The system calls of the steps. The same function runs in the program of a mount, and on the disk.

A place is a directory's descriptor, or None, and a path. A content is a tuple of tokens, one for each block.
"""

import contextlib
import errno
import os
import stat

# No multiple of a page. Two blocks lie in the metadata, and three in a chunk.
BLOCK = 6000
HOLE, GARBAGE = 0, -1
CROWD = 300


def encode(content):
    return b"".join(bytes(BLOCK) if token == HOLE else b"%07d\n" % token * (BLOCK // 8) for token in content)


def token_of(block):
    token = int(block[:7]) if block[:7].isdigit() else HOLE
    return token if block == encode([token]) else GARBAGE


def read(file):
    data = b""
    while more := os.pread(file, 1 << 20, len(data)):
        data += more
    return tuple(token_of(data[start : start + BLOCK]) for start in range(0, len(data), BLOCK))


def write(file, content, block):
    """With O_APPEND, Linux ignores the offset."""
    assert os.pwrite(file, encode(content), block * BLOCK) == len(content) * BLOCK


def copy(source, target, size):
    done = 0
    while done < size and (count := os.copy_file_range(source, target, size - done, done, done)):
        done += count


def write_in_child(file, content):
    """As a server starts a job: the parent has many descriptors, and closes this one before the child writes."""
    crowd, (gate, opener) = [os.open(os.devnull, os.O_RDONLY) for _ in range(CROWD)], os.pipe()
    if (child := os.fork()) == 0:
        try:
            os.read(gate, 1)
            write(file, content, 0)
            os._exit(0)
        except OSError as error:
            os._exit(error.errno)
    try:
        os.close(file)
    finally:
        os.write(opener, b".")
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        for descriptor in [*crowd, gate, opener]:
            os.close(descriptor)
    if code:
        raise OSError(code, os.strerror(code))


def open_at(place, flags, mode=0o644):
    return os.open(place[1], flags, mode, dir_fd=place[0])


def number(file):
    return os.fstat(file).st_ino


def number_at(place):
    return os.stat(place[1], dir_fd=place[0]).st_ino


def mode(file):
    return stat.S_IMODE(os.fstat(file).st_mode)


def content_and_mode(place):
    file = open_at(place, os.O_RDONLY)
    try:
        return read(file), mode(file)
    finally:
        os.close(file)


def status(place):
    found = os.lstat(place[1], dir_fd=place[0])
    if stat.S_ISLNK(found.st_mode):
        return f"a link to {os.readlink(place[1], dir_fd=place[0])}"
    return "a folder" if stat.S_ISDIR(found.st_mode) else f"{stat.filemode(found.st_mode)} of {found.st_size} bytes"


def listing(place):
    folder = open_at(place, os.O_RDONLY | os.O_DIRECTORY)
    try:
        return set(os.listdir(folder))
    finally:
        os.close(folder)


def rename(source, target):
    os.rename(source[1], target[1], src_dir_fd=source[0], dst_dir_fd=target[0])


def unlink(place):
    os.unlink(place[1], dir_fd=place[0])


def repeated_if_stale(create, place):
    """Linux repeats mkdir and symlink after ESTALE, but not after one from its lookup of the new name."""
    try:
        create()
    except OSError as error:
        if error.errno != errno.ESTALE:
            raise
        # Linux does repeat this call, and looks the folders up again for it.
        with contextlib.suppress(OSError):
            os.lstat(place[1], dir_fd=place[0])
        create()


def mkdir(place):
    repeated_if_stale(lambda: os.mkdir(place[1], dir_fd=place[0]), place)


def rmdir(place):
    os.rmdir(place[1], dir_fd=place[0])


def symlink(place, target):
    repeated_if_stale(lambda: os.symlink(target, place[1], dir_fd=place[0]), place)


def chmod(place, mode):
    os.chmod(place[1], mode, dir_fd=place[0])


def miss(place):
    """Before a mount says that a name does not exist, it reads the change feed up to now."""
    os.access(f"{place[1]}/missing", os.F_OK, dir_fd=place[0])
