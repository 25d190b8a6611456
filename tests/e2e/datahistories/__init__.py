"""Generated histories of the commands that handle volume data. `test_data_histories` runs them."""
