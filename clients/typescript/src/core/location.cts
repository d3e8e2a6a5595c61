/**
 * This module's file, unless a bundler has removed it. The module is CommonJS in both builds, because
 * `import.meta` is a syntax error in one of them.
 */
export const MODULE_FILE = typeof __filename === "string" ? __filename : undefined;
