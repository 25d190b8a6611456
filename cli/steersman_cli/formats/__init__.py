"""Output formats for `-o`: JSON, YAML, custom columns, JSONPath and Go templates."""
