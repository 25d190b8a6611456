"""The methods of `AsyncClient`, with one base class for each subject. `blocking` is generated from them."""
