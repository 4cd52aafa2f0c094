// The timeout of a call of etcd's API that sets none.

/** As in etcd, it is 5 s plus two election timeouts. */
export const timeoutMsDefault = 7_000
