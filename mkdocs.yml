# The manual as a searchable site: `mkdocs serve`, or `mkdocs build`. The menu comes from docs/README.md.
site_name: Steersman
site_dir: build/site
strict: true
hooks: [scripts/site_hooks.py]
theme:
  name: readthedocs
  highlightjs: false # it would be loaded from another host
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
markdown_extensions: # these render a page as GitHub does
  - sane_lists
  - pymdownx.escapeall
  - pymdownx.highlight: { use_pygments: false }
  - pymdownx.superfences
  - pymdownx.tasklist
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
extra_css: [docs/site.css]
