// The texts of errors that a node writes and another part parses, each beside its pattern. The two parts can belong to
// different releases, so a text must still match the released patterns.

/** Only this text has the id, because released clients take all further parts of a refusal's answer for fields. */
export const indexLabelText = (id: number, details: string): string => `index ${id} (${details})`
export const indexLabelPattern = /^.* index (\d+) \(/

export const compactedText = (revision: number): string => `has been compacted: nothing below ${revision} can be read`
export const compactedPattern = /nothing below (\d+) can be read/
/** NaN if the text does not name the oldest revision that can be read. */
export const oldestRevisionIn = (text: string): number => Number(compactedPattern.exec(text)?.[1])

/** The refusals of changes to users and roles have these phrases, by which the etcd API finds its own errors. */
export const authPhrases = {
  exists: 'already exists',
  isMissing: 'does not exist',
  lacksRole: 'does not have the role',
  lacksPermission: 'has no permission for',
  hasNoRoot: 'no user has the role',
  isFixed: 'cannot be changed',
  isLastRoot: 'is the last user'
} as const
