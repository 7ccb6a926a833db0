"""The default seccomp profile: Docker's profile of 2026, as a table.

A system call that is not listed fails with EPERM. io_uring and kernel keyrings are never allowed. socket(2) is denied
for address families that have been used in kernel exploits (such as AF_ALG) or that bypass network isolation
(AF_VSOCK). Reference: github.com/moby/profiles, seccomp/default.json."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import product
from typing import Any

Json = dict[str, Any]

ALLOWED = """
accept accept4 access adjtimex alarm bind brk cachestat capget capset chdir chmod chown chown32 clock_adjtime
clock_adjtime64 clock_getres clock_getres_time64 clock_gettime clock_gettime64 clock_nanosleep clock_nanosleep_time64
close close_range connect copy_file_range creat dup dup2 dup3 epoll_create epoll_create1 epoll_ctl epoll_ctl_old
epoll_pwait epoll_pwait2 epoll_wait epoll_wait_old eventfd eventfd2 execve execveat exit exit_group faccessat
faccessat2 fadvise64 fadvise64_64 fallocate fanotify_mark fchdir fchmod fchmodat fchmodat2 fchown fchown32 fchownat
fcntl fcntl64 fdatasync fgetxattr flistxattr flock fork fremovexattr fsetxattr fstat fstat64 fstatat64 fstatfs
fstatfs64 fsync ftruncate ftruncate64 futex futex_requeue futex_time64 futex_wait futex_waitv futex_wake futimesat
getcpu getcwd getdents getdents64 getegid getegid32 geteuid geteuid32 getgid getgid32 getgroups getgroups32 getitimer
getpeername getpgid getpgrp getpid getppid getpriority getrandom getresgid getresgid32 getresuid getresuid32 getrlimit
get_robust_list getrusage getsid getsockname getsockopt get_thread_area gettid gettimeofday getuid getuid32 getxattr
getxattrat inotify_add_watch inotify_init inotify_init1 inotify_rm_watch io_cancel ioctl io_destroy io_getevents
io_pgetevents io_pgetevents_time64 ioprio_get ioprio_set io_setup io_submit ipc kill landlock_add_rule
landlock_create_ruleset landlock_restrict_self lchown lchown32 lgetxattr link linkat listen listmount listxattr
listxattrat llistxattr _llseek lremovexattr lseek lsetxattr lstat lstat64 madvise map_shadow_stack membarrier
memfd_create memfd_secret mincore mkdir mkdirat mknod mknodat mlock mlock2 mlockall mmap mmap2 mprotect mq_getsetattr
mq_notify mq_open mq_timedreceive mq_timedreceive_time64 mq_timedsend mq_timedsend_time64 mq_unlink mremap mseal
msgctl msgget msgrcv msgsnd msync munlock munlockall munmap name_to_handle_at nanosleep newfstatat _newselect open
openat openat2 pause pidfd_open pidfd_send_signal pipe pipe2 pkey_alloc pkey_free pkey_mprotect poll ppoll
ppoll_time64 prctl pread64 preadv preadv2 prlimit64 process_mrelease pselect6 pselect6_time64 pwrite64 pwritev
pwritev2 read readahead readlink readlinkat readv recv recvfrom recvmmsg recvmmsg_time64 recvmsg remap_file_pages
removexattr removexattrat rename renameat renameat2 restart_syscall riscv_hwprobe rmdir rseq rt_sigaction
rt_sigpending rt_sigprocmask rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_sigtimedwait_time64
rt_tgsigqueueinfo sched_getaffinity sched_getattr sched_getparam sched_get_priority_max sched_get_priority_min
sched_getscheduler sched_rr_get_interval sched_rr_get_interval_time64 sched_setaffinity sched_setattr sched_setparam
sched_setscheduler sched_yield seccomp select semctl semget semop semtimedop semtimedop_time64 send sendfile
sendfile64 sendmmsg sendmsg sendto setfsgid setfsgid32 setfsuid setfsuid32 setgid setgid32 setgroups setgroups32
setitimer setpgid setpriority setregid setregid32 setresgid setresgid32 setresuid setresuid32 setreuid setreuid32
setrlimit set_robust_list setsid setsockopt set_thread_area set_tid_address setuid setuid32 setxattr setxattrat shmat
shmctl shmdt shmget shutdown sigaltstack signalfd signalfd4 sigprocmask sigreturn socketcall socketpair splice stat
stat64 statfs statfs64 statmount statx symlink symlinkat sync sync_file_range syncfs sysinfo tee tgkill time
timer_create timer_delete timer_getoverrun timer_gettime timer_gettime64 timer_settime timer_settime64 timerfd_create
timerfd_gettime timerfd_gettime64 timerfd_settime timerfd_settime64 times tkill truncate truncate64 ugetrlimit umask
uname unlink unlinkat uretprobe utime utimensat utimensat_time64 utimes vfork vmsplice wait4 waitid waitpid write
writev
"""
FAMILIES = frozenset(range(46)) - {12, 19, 20, 23, 25, 34, 37, 38, 40}
"""The address families of socket(2) that are allowed."""
PERSONALITIES = (0x0, 0x8, 0x20000, 0x20008, 0xFFFFFFFF)
WITH_CAPABILITY: Mapping[str, str] = {
    "CAP_BPF": "bpf",
    "CAP_DAC_READ_SEARCH": "open_by_handle_at",
    "CAP_PERFMON": "perf_event_open",
    "CAP_SYSLOG": "syslog",
    "CAP_SYS_ADMIN": "bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr "
    "lsm_list_modules lsm_set_self_attr mount mount_setattr move_mount open_tree perf_event_open quotactl quotactl_fd "
    "setdomainname sethostname setns syslog umount umount2 unshare",
    "CAP_SYS_BOOT": "reboot",
    "CAP_SYS_CHROOT": "chroot",
    "CAP_SYS_MODULE": "delete_module finit_module init_module",
    "CAP_SYS_NICE": "get_mempolicy mbind set_mempolicy set_mempolicy_home_node",
    "CAP_SYS_PACCT": "acct",
    "CAP_SYS_PTRACE": "kcmp pidfd_getfd process_madvise process_vm_readv process_vm_writev ptrace",
    "CAP_SYS_RAWIO": "ioperm iopl",
    "CAP_SYS_TIME": "clock_settime clock_settime64 settimeofday stime",
    "CAP_SYS_TTY_CONFIG": "vhangup",
}
ON_MACHINE: Mapping[tuple[str, ...], str] = {
    ("amd64",): "arch_prctl",
    ("amd64", "x86"): "modify_ldt",
    ("arm", "arm64"): "arm_fadvise64_64 arm_sync_file_range breakpoint cacheflush set_tls sync_file_range2",
    ("ppc64le",): "swapcontext sync_file_range2",
    ("riscv64",): "riscv_flush_icache",
    ("s390", "s390x"): "s390_pci_mmio_read s390_pci_mmio_write s390_runtime_instr",
}
SUB_ARCHITECTURES: Mapping[str, tuple[str, ...]] = {
    "X86_64": ("X86", "X32"),
    "AARCH64": ("ARM",),
    "S390X": ("S390",),
    "RISCV64": (),
    "PPC64LE": (),
}
NAMESPACES = 0x7E020000
"""The CLONE_NEW* flags. They are the first argument of clone(2), except on s390, where they are the second."""
_S390 = ["s390", "s390x"]


def profile(*, x32: bool = True) -> Json:
    """Return the default seccomp profile in Docker's format (see `seccomp.convert`).

    If `x32` is false, the profile leaves out the x32 ABI. It then compiles in two thirds of the time, and a process
    that makes an x32 system call is killed.
    """
    return {
        "defaultAction": "SCMP_ACT_ERRNO",
        "defaultErrnoRet": 1,
        "archMap": [
            {
                "architecture": f"SCMP_ARCH_{name}",
                "subArchitectures": [f"SCMP_ARCH_{other}" for other in others if x32 or other != "X32"],
            }
            for name, others in SUB_ARCHITECTURES.items()
        ],
        "syscalls": list(_rules()),
    }


def _rules() -> Iterator[Json]:
    yield _allow(ALLOWED)
    yield _allow("process_vm_readv process_vm_writev ptrace", includes={"minKernel": "4.8"})
    for mask, value in _patterns(FAMILIES):
        yield _allow("socket", args=[{**_argument("MASKED_EQ", mask), "valueTwo": value}])
    for personality in PERSONALITIES:
        yield _allow("personality", args=[_argument("EQ", personality)])
    for machines, names in ON_MACHINE.items():
        yield _allow(names, includes={"arches": list(machines)})
    for capability, names in WITH_CAPABILITY.items():
        yield _allow(names, includes={"caps": [capability]})
    unprivileged = {"caps": ["CAP_SYS_ADMIN"]}
    flags = {**_argument("MASKED_EQ", NAMESPACES), "valueTwo": 0}
    yield _allow("clone", args=[flags], excludes={**unprivileged, "arches": _S390})
    yield _allow("clone", args=[{**flags, "index": 1}], includes={"arches": _S390}, excludes=unprivileged)
    # ENOSYS makes C libraries fall back to clone, whose flags seccomp can inspect.
    yield {"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": 38, "excludes": unprivileged}


def _patterns(numbers: frozenset[int]) -> Iterator[tuple[int, int]]:
    """Yield a few (mask, value) pairs that together match exactly `numbers`. A pair matches `n` if `n & mask == value`.

    The numbers are the allowed socket address families, which are C ints below 64. Each pair becomes one seccomp rule.
    One rule per family would make libseccomp 50% slower at compiling the profile, which happens for every container
    start, exec and health check.
    """
    matched: defaultdict[tuple[int, int], set[int]] = defaultdict(set)
    for free, number in product(range(64), repeat=2):
        matched[0xFFFFFFFF & ~free, number & ~free].add(number)
    exact = [pattern for pattern, found in matched.items() if found <= numbers]
    left = set(numbers)
    while left:
        best = max(exact, key=lambda pattern: len(matched[pattern] & left))
        left.difference_update(matched[best])
        yield best


def _allow(names: str, **conditions: object) -> Json:
    return {"names": names.split(), "action": "SCMP_ACT_ALLOW", **conditions}


def _argument(operator: str, value: int) -> Json:
    return {"index": 0, "value": value, "op": f"SCMP_CMP_{operator}"}
