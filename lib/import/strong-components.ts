// Tarjan's algorithm for strongly connected components. It uses no recursion, because a path may have any length.

interface Visit<Vertex> {
  readonly successors: Iterator<Vertex>
  /** The position of the vertex among those that are in no component yet, and the lowest one that it reaches. */
  readonly position: number
  lowest: number
}

/** Returns the components of a directed graph. Each comes after all those that it has an edge to. */
export function strongComponents<Vertex>(edges: ReadonlyMap<Vertex, readonly Vertex[]>): Vertex[][] {
  const components: Vertex[][] = []
  const open: Vertex[] = []
  const positions = new Map<Vertex, number>()
  const path: Visit<Vertex>[] = []
  const enter = (vertex: Vertex): void => {
    const position = open.push(vertex) - 1
    positions.set(vertex, position)
    path.push({ successors: edges.get(vertex)!.values(), position, lowest: position })
  }
  const reach = (position: number): void => {
    const visit = path.at(-1)!
    visit.lowest = Math.min(visit.lowest, position)
  }
  const leave = ({ position, lowest }: Visit<Vertex>): void => {
    if (lowest < position) return reach(lowest)
    const component = open.splice(position)
    for (const vertex of component) positions.set(vertex, Number.POSITIVE_INFINITY)
    components.push(component)
  }
  for (const root of edges.keys()) {
    if (!positions.has(root)) enter(root)
    while (path.length > 0) {
      const next = path.at(-1)!.successors.next()
      if (next.done === true) leave(path.pop()!)
      else if (positions.has(next.value)) reach(positions.get(next.value)!)
      else enter(next.value)
    }
  }
  return components
}
