/** Finds the program of an installed `chronon-bin-*` package. */

import { createRequire } from "node:module";
import { resolve } from "node:path";

export function findPackagedProgram(): string | undefined {
  // The static build goes first: it runs on every Linux, and some installers ignore a package's `libc`.
  const variants = process.platform === "linux" ? ["-musl", "-gnu"] : [""];
  // A linked or bundled client lies outside the project, so the working directory is searched too.
  const importers = [import.meta.filename, "package.json"].filter((file) => file !== undefined);
  for (const importer of importers) {
    const loader = createRequire(resolve(importer));
    for (const variant of variants) {
      try {
        return loader.resolve(`chronon-bin-${process.platform}-${process.arch}${variant}/bin/chronon`);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "MODULE_NOT_FOUND") throw error;
      }
    }
  }
  return undefined;
}
