// The entry of the script in the page of a simulated run.
import { startTraceView } from '../../lib/sim/trace/view/input.ts'
import { unpackRecording } from '../../lib/sim/trace/view/packing.ts'

startTraceView(window, unpackRecording(JSON.parse(document.getElementById('recording').textContent)))
