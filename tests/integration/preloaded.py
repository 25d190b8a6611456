"""What the process that members are copied from (`processes`) imports: everything that a member needs."""

import gc

import uvloop  # noqa: F401

import steersman_control.api.scheduling
import steersman_control.main
import steersman_control.member.leader
import steersman_control.member.member  # noqa: F401
from steersman_control.controllers import manager

manager.load()
gc.freeze()  # a collection in a copy would touch, and so copy, every page
