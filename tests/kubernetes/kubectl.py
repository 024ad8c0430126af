#!/usr/bin/env python3
"""kubectl, except that `exec POD -- COMMAND` enters the sandbox that the stand-in kubelet made for the pod."""

import json
import os
import sys
from pathlib import Path

arguments = sys.argv[1:]
if arguments[:1] == ["exec"] and arguments[2:3] == ["--"]:
    sandbox = Path(os.environ["KUBECONFIG"]).with_name("exec") / arguments[1]
    command = json.loads(sandbox.read_text()) + arguments[3:]
else:
    command = [os.environ["REAL_KUBECTL"], *arguments]
os.execvp(command[0], command)
