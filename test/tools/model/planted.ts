// Errors that can be planted in the model, to see that its checks find them.

export const plantedErrors = {
  'votes-twice': 'A node votes for two candidates of a term.',
  'votes-for-an-older-log': 'A node votes for a candidate whose log lacks entries that it has itself.',
  'sends-votes-before-the-disk': 'A vote leaves before it is on disk, and a restart forgets it.',
  'acknowledges-before-the-disk': 'A node acknowledges entries that a restart can lose.',
  'commits-earlier-terms-by-counting': 'A leader commits an entry of an earlier term once a majority has it.',
  'changes-voters-at-once': 'A change of voters skips the joint configuration.',
  'changes-again-before-the-commit': 'A leader begins a change while the one before is not committed.',
  'counts-former-acknowledgements':
    'A removed member returns with an empty disk, and what it had acknowledged before still counts.',
  'acknowledges-with-an-untrusted-log':
    'A node acknowledges new entries before it trusts its repaired log. It can become the last voter, and never lead.'
} as const

export type PlantedError = keyof typeof plantedErrors
