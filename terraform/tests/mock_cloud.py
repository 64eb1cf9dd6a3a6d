#!/usr/bin/env python3
"""The mock cloud: moto, with what it gets wrong about nodes that outlive their machines put right.

usage: mock_cloud.py -H 127.0.0.1 -p PORT      (MOCK_URL in the environment is its address)

Groups hold their instances (`mock_groups.py`), and functions run (`mock_functions.py`). An ended instance lets go of the network interfaces that outlive it. Nothing of moto's files is changed.
"""
import copy
import sys

import mock_alarms  # noqa: F401
import mock_faults  # noqa: F401
import mock_functions  # noqa: F401
import mock_groups  # noqa: F401
import mock_network  # noqa: F401
import mock_tunnels  # noqa: F401

from moto.ec2.models.instances import Instance
from moto.server import main

end = Instance.terminate


def terminate(self):
    outliving = [interface for interface in self.nics.values() if not interface.delete_on_termination]
    state = end(self)
    described = dict(self.nics)
    for interface in outliving:
        self.detach_eni(interface)
    self.nics = {index: copy.copy(interface) for index, interface in described.items()}
    return state


Instance.terminate = terminate

if __name__ == "__main__":
    main(sys.argv[1:])
