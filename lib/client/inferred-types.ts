// Applications need not import these types, but the compiler names them in the declarations that it infers.

export type { AsyncItems } from './core/queued-iterator.ts'
export type { WithTimings } from './core/timings.ts'
export type { Applied, TypedMachine } from './machine/json-client.ts'
export type { RangeItem } from './read/range.ts'
export type { KeyTests, LeaseTest, NumberTest, RangeTests, ValueTest } from './txn/comparisons.ts'
export type { TxnAnswer } from './txn/encode-txn.ts'
export type { CounterKeyFor } from './txn/number-commands.ts'
export type { OpPutOptions, OpRangeOptions, OpTxn } from './txn/operations.ts'
export type { ResponsesOf } from './txn/txn.ts'
export type { UpdateFunction } from './txn/update.ts'
export type { Issue as SchemaIssue } from './values/schema.ts'
