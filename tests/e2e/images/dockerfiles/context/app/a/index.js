app/a/index.js
