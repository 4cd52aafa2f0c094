// Imports a module when it is first needed.
import { requireFreeDescriptors } from './free-descriptors.ts'

/** Node remembers a failed import until the process ends, so `load` is not called while descriptors are short. */
export function importOnDemand<Module>(load: () => Promise<Module>): () => Promise<Module> {
  let module: Promise<Module> | null = null
  return async () => {
    if (module === null) requireFreeDescriptors()
    return (module ??= load())
  }
}
