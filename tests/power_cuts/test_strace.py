"""Lines of strace become operations. A call on the disk that the model does not know is an error."""

import re
from pathlib import PurePath

import pytest

from tests.power_cuts.operations import (
    Call,
    Create,
    Link,
    MakeDirectory,
    NotUnderstood,
    Remove,
    Rename,
    Resize,
    Sync,
    Write,
)
from tests.power_cuts.strace import parse

ROOT, A, B = PurePath("/disk"), PurePath("a"), PurePath("b")


def as_hexadecimal(call):
    """strace writes strings and the paths of descriptors in this way."""

    def encoded(match):
        return match[1] + "".join(f"\\x{byte:02x}" for byte in match[2].encode()) + match[3]

    return re.sub(r'(["<])([^">]*)([">])', encoded, call)


def operations_of(*calls):
    lines = [f"{second}.000000000 {as_hexadecimal(call)} <0.000000005>" for second, call in enumerate(calls)]
    return [call.operation for call in parse(lines, ROOT)]


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        ('openat(AT_FDCWD</>, "/disk/a", O_WRONLY|O_CREAT|O_TRUNC, 0644) = 3</disk/a>', [Create(A), Resize(A, 0)]),
        ('openat(AT_FDCWD</disk>, "a", O_RDWR|O_CREAT, 0644) = 3</disk/a>', [Create(A)]),
        ('mkdir("/disk/a", 0777) = 0', [MakeDirectory(A)]),
        ('pwrite64(3</disk/a>, "x, y", 4, 7) = 3', [Write(A, 7, b"x, ")]),
        ('pwritev2(3</disk/a>, [{iov_base="x", iov_len=1}], 1, 7, RWF_DSYNC) = 1', [Write(A, 7, b"x", is_synced=True)]),
        ('pwritev2(3</disk/a>, [{iov_base="x", iov_len=1}], 1, 7, 0) = 1', [Write(A, 7, b"x")]),
        ("ftruncate(3</disk/a>, 7)      = 0", [Resize(A, 7)]),
        ("fallocate(3</disk/a>, 0, 4, 3) = 0", [Resize(A, 7)]),
        ("fdatasync(3</disk/a>) = 0", [Sync(A)]),
        ("fsync(3</disk>) = 0", [Sync(PurePath())]),
        ('rename("/disk/a", "/disk/b") = 0', [Rename(A, B)]),
        ('link("/disk/a", "/disk/b") = 0', [Link(A, B)]),
        ('linkat(AT_FDCWD</>, "/disk/a", AT_FDCWD</>, "/disk/b", AT_SYMLINK_FOLLOW) = 0', [Link(A, B)]),
        ('renameat(AT_FDCWD</>, "/disk/a", 3</disk>, "b") = 0', [Rename(A, B)]),
        ('unlinkat(3</disk/a>, "b", 0) = 0', [Remove(A / B)]),
    ],
)
def test_a_call_becomes_its_operations(call, expected):
    assert expected == operations_of(call)


@pytest.mark.parametrize(
    "call",
    [
        'openat(AT_FDCWD</>, "/disk/a", O_RDONLY|O_CLOEXEC) = 3</disk/a>',
        "mmap(NULL, 5, PROT_READ, MAP_SHARED, 3</disk/a>, 0) = 0x7f23e8651000",
        'unlink("/disk/a") = -1 ENOENT (No such file or directory)',
        'unlink("/disk2/a") = 0',
        'write(2</output.txt>, "/disk/a", 7) = 7',
        "fsync(3</disk/a>(deleted)) = 0",
        'openat(AT_FDCWD</>, "/disk", O_RDWR|O_EXCL|O_CLOEXEC|O_TMPFILE, 0600) = 3</disk/#12>(deleted)',
        "fallocate(3</disk/#12>(deleted), 0, 0, 4096) = 0",
    ],
)
def test_a_call_that_changes_nothing_on_the_disk_is_left_out(call):
    assert [] == operations_of(call)


def test_a_write_continues_at_the_offset_of_its_descriptor():
    opening = 'openat(AT_FDCWD</>, "/disk/a", O_WRONLY) = 3</disk/a>'
    write = 'write(3</disk/a>, "xy", 2) = 2'
    operations = operations_of(opening, write, write, "lseek(3</disk/a>, 9, SEEK_SET) = 9", write, opening, write)
    assert [0, 2, 9, 0] == [operation.offset for operation in operations]


@pytest.mark.parametrize(
    "call",
    [
        'link("/other/a", "/disk/b") = 0',
        'symlink("a", "/disk/b") = 0',
        'truncate("/disk/a", 0) = 0',
        "fallocate(3</disk/a>, FALLOC_FL_PUNCH_HOLE, 0, 4096) = 0",
        "sync_file_range(3</disk/a>, 0, 0, SYNC_FILE_RANGE_WRITE) = 0",
        "copy_file_range(4</other>, NULL, 3</disk/a>, NULL, 5, 0) = 5",
        "mmap(NULL, 5, PROT_READ|PROT_WRITE, MAP_SHARED, 3</disk/a>, 0) = 0x7f23e8651000",
        'openat(AT_FDCWD</>, "/disk/a", O_WRONLY|O_APPEND) = 3</disk/a>',
        'openat(AT_FDCWD</>, "/disk/a", O_WRONLY|O_DSYNC) = 3</disk/a>',
        'rename("/other/a", "/disk/a") = 0',
        'renameat2(3</disk>, "a", 3</disk>, "b", RENAME_EXCHANGE) = 0',
        'pwritev2(3</disk/a>, [{iov_base="x", iov_len=1}, {iov_base="y", iov_len=1}], 2, 0, 0) = 2',
        'pwrite64(3</disk/a>, "x"..., 4, 0) = 4',
        'pwrite64(3</disk/a>(deleted), "x", 1, 0) = 1',
        'write(3</disk/a>, "its offset is unknown", 21) = 21',
        "io_uring_setup(8, {flags=0}) = 3",
        "a_future_call(3</disk/a>) = 0",
        "no call at all",
    ],
)
def test_an_unknown_call_is_an_error(call):
    with pytest.raises(NotUnderstood):
        operations_of(call)


def test_the_calls_of_all_threads_are_in_the_order_of_their_beginnings():
    lines = [
        f"""2.000000000 {as_hexadecimal('rmdir("/disk/a")')} = 0 <0.000000007>""",
        "3.000000000 +++ exited with 0 +++",
        f"""1.000000001 {as_hexadecimal('mkdir("/disk/a", 0777)')} = 0 <0.500000000>""",
        "4.000000000 exit_group(0)      = ?",
    ]
    expected = [Call(1_000_000_001, 1_500_000_001, MakeDirectory(A)), Call(2_000_000_000, 2_000_000_007, Remove(A))]
    assert expected == parse(lines, ROOT)
