// Makes a double click act once. After its first click, another row or button may have moved under the pointer.

const doubleClickMs = 500
const distanceMax = 8

export function ignoreSecondClicks(): void {
  let first: MouseEvent | null = null
  const check = (click: MouseEvent): void => {
    // The keyboard has no pointer, and acts on the element that has the focus.
    if (click.detail === 0) return
    const isNear = first !== null && Math.hypot(click.x - first.x, click.y - first.y) <= distanceMax
    // `detail` follows the user's own setting for double clicks, but not every device counts them.
    const isSecond = click.detail === 2 || (isNear && click.timeStamp - first!.timeStamp < doubleClickMs)
    if (!isSecond) first = click
    else if ((click.target as Element).closest('button, a') !== null) {
      click.preventDefault()
      click.stopPropagation()
    }
  }
  addEventListener('click', check, { capture: true })
}
