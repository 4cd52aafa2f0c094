// Replaces `accounts.ts` in a web page. A minifier removes each call of an empty function, with its arguments.

export function declareAccounts(): void {}
