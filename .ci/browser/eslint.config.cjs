// This file is CommonJS, because only `require` finds the packages through NODE_PATH.
module.exports = [
  require("@eslint/js").configs.recommended,
  {
    languageOptions: { sourceType: "module", globals: require("globals").browser },
    rules: { eqeqeq: "error", "no-var": "error", "prefer-const": "error" },
  },
];
