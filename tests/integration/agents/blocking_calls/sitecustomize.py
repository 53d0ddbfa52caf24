"""Appends to the file $BLOCKING_CALLS each call that may block the event loop of an agent while it runs a group.

Put this directory on PYTHONPATH, for any test or lab scenario. Files, imports, programs, sleeps, blocking sockets and lookups of users
count, and so do name lookups that bypass the resolver, in any thread. /proc and /sys do not, because no disk delays them. Calls inside C
libraries, such as libpq, are not seen.

blockbuster does not serve here: it misses open(), imports, programs and name lookups, and cannot tell a read of /proc from that of a disk.
"""

import os
import sys

FILE_EVENTS = {"open", "os.listdir", "os.scandir", "os.mkdir", "os.rmdir", "os.remove", "os.rename", "os.chmod", "os.chown", "os.symlink"}
OTHER_EVENTS = {"subprocess.Popen", "os.posix_spawn", "os.system", "sqlite3.connect", "socket.gethostbyname", "socket.gethostbyaddr"}


class Recorder:
    def __init__(self, path):
        self.report = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        self.seen = set()

    def record(self, call):
        frames = [(frame.f_code.co_filename, number) for frame, number in traceback.walk_stack(None)]
        sites = [f"{match[1]}:{number}" for file, number in frames if (match := re.search(r"/((agent|actions|checks)/.*)", file))]
        kind = "import" if any("importlib" in file for file, _ in frames) else call
        line = f"{kind} at {' < '.join(sites[:6])}\n"
        if line not in self.seen and not line.startswith("lookup at agent/toolkit/resolver.py"):
            self.seen.add(line)
            os.write(self.report, line.encode())

    def on_call(self, call):
        loop = asyncio._get_running_loop()
        if loop is not None and any(task.get_name().endswith("_decision_loop") for task in asyncio.all_tasks(loop)):
            self.record(call)

    def on_file(self, call, path):
        if not isinstance(path, int) and not re.match(r"/(proc|sys|dev)\b(?!.*/(cwd|exe|root)\b)", os.fsdecode(path or ".")):
            self.on_call(call)

    def on_event(self, event, arguments):
        if event in FILE_EVENTS:
            self.on_file(event, arguments[0])
        elif event in OTHER_EVENTS or (
            event == "socket.connect" and arguments[0].getblocking() and arguments[0].type == socket.SOCK_STREAM
        ):
            self.on_call(event)
        elif event == "socket.getaddrinfo" and not re.fullmatch(r"[\d.]*|.*:.*", os.fsdecode(arguments[0] or "")):
            self.record("lookup")

    def wrap(self, module, name, *, has_path=False):
        """Watch a function that raises no audit event."""
        function = getattr(module, name)

        def watched(*arguments, **options):
            if has_path:
                self.on_file(name, arguments[0])
            else:
                self.on_call(name)
            return function(*arguments, **options)

        setattr(module, name, watched)


if "BLOCKING_CALLS" in os.environ and "agent --config" in " ".join(sys.orig_argv):
    import asyncio
    import pwd
    import re
    import shutil  # noqa: F401 - before the wrappers, because it inspects the functions of os
    import signal
    import socket
    import time
    import traceback

    recorder = Recorder(os.environ["BLOCKING_CALLS"])
    for name in ("stat", "lstat", "statvfs", "access", "readlink"):
        recorder.wrap(os, name, has_path=True)
    for module, name in ((os, "fsync"), (os, "fdatasync"), (os, "getgrouplist"), (pwd, "getpwnam"), (pwd, "getpwuid"), (time, "sleep")):
        recorder.wrap(module, name)
    sys.addaudithook(recorder.on_event)
    signal.signal(signal.SIGWINCH, lambda *_: os.statvfs("/"))  # with which a test shows that a call would be seen
