"""What the process that members are copied from (`processes`) imports: everything that a member needs."""

import gc

import uvloop  # noqa: F401

import control.api.scheduling
import control.main
import control.member.leader
import control.member.member  # noqa: F401
from control.controllers import manager

manager.load()
gc.freeze()  # a collection in a copy would touch, and so copy, every page
