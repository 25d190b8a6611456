control_flags: [] # extra flags for steer-control run, such as --log-level=DEBUG
control_ready_s: 300 # the time for a member to start; its imports take half a minute on an emulated machine
