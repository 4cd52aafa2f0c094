// Lets the stack of an error or a warning reach the application's line. V8 records only ten frames by default, and the
// checks of an input can be nested more deeply than that.

const defaultFrames = 10
const deepFrames = 100

/** Records more frames until the returned function is called. A limit that the application has chosen stays. */
export function deepenStacks(): () => void {
  const limit: unknown = Reflect.get(Error, 'stackTraceLimit')
  // Unlike an assignment, `Reflect.set` tolerates frozen intrinsics.
  if (limit === defaultFrames) Reflect.set(Error, 'stackTraceLimit', deepFrames)
  return () => void Reflect.set(Error, 'stackTraceLimit', limit)
}
