"""Extensions of the API: custom resources and APIServices."""
