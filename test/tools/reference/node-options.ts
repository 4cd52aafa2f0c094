// Writes the table of the options of a node, with the variable of each and what a reload does to it.
import { environmentNameOf } from '../../../lib/options/environment.ts'
import { serverOptionTexts } from '../../../lib/options/option-texts.ts'
import { compareOptions } from '../../../lib/options/reload.ts'
import { locateNode } from '../../../lib/server/locate-node.ts'
import { code } from './markdown.ts'

export async function nodeOptionTable(): Promise<string> {
  const started = await locateNode({ flags: {}, env: {}, directory: '/' })
  const active = { ...started, tls: {} } as typeof started
  const reloaded = Object.keys(active).flatMap(field => compareOptions(active, { ...active, [field]: 'changed' }).taken)
  const rows = serverOptionTexts.map(({ name, placeholder, summary }) => {
    const [, meaning, standard = ''] = /^(.*?)(?: \(default: (.*)\))?$/.exec(summary)!
    const flag = code(`--${name}${placeholder === null ? '' : ` ${placeholder}`}`)
    const isReloaded = reloaded.some(each => each === name || (each === 'tls-cert' && name.startsWith('tls-')))
    return `| ${[flag, meaning, standard, code(environmentNameOf(name)), isReloaded ? 'immediate' : ''].join(' | ')} |`
  })
  return ['| Option | Meaning | Default | Variable | Reload |', '|---|---|---|---|---|', ...rows].join('\n')
}
