// The main entry point of the package: the client of a key-value cluster, and the error codes.
export { errorCodes } from './base/errors/errors.ts'
export * from './client/client.ts'
