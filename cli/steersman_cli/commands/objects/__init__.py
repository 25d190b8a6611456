"""Commands that read and write objects of any kind, such as get, apply and delete."""
