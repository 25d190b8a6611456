"""What every controller is built from: the interface, informers, intents, the work queue and the loop that runs it."""
