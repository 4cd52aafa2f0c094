// How the parts of a node warn its operator.

/** Gets a line for the operator, who has to act on it unless `facts` says otherwise. */
export type Warn = (line: string, facts?: { readonly event: string; readonly needsAction?: boolean }) => void

/** The facts of a warning that an ordinary start, deploy or busy moment can cause. */
export const routine = { event: 'finding', needsAction: false }
