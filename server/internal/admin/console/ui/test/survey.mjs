// Visits pages at several widths and reports what does not fit.

/** overflows runs in the page. Nothing may scroll sideways, and a table's first column always has room. */
export function overflows() {
  const problems = [];
  for (const box of document.querySelectorAll('html, .panel, dialog[open], .scrolls')) {
    const excess = box.scrollWidth - box.clientWidth;
    if (excess > 1) problems.push(`${box.tagName} ${box.ariaLabel ?? box.className} overflows by ${excess} px`);
  }
  for (const { clientWidth } of document.querySelectorAll('.long td:first-child, td.wraps:first-child')) {
    if (clientWidth < 160) problems.push(`a name has only ${clientWidth} px`);
  }
  return problems;
}

/** cutNames runs in the page. It finds names of which a part is hidden, by their own box or by one around them. */
export function cutNames() {
  const isCut = (name) => {
    if (name.hasAttribute('data-cut')) return true;
    const text = new Range();
    text.selectNodeContents(name);
    const { right, bottom } = text.getBoundingClientRect();
    for (let box = name; box && !box.matches('dialog'); box = box.parentElement) {
      const edge = box.getBoundingClientRect();
      if (getComputedStyle(box).overflow === 'hidden' && (right > edge.right + 1 || bottom > edge.bottom + 1)) return true;
    }
    return false;
  };
  const names = document.querySelectorAll(':is(td:first-child, td.wraps, h1, .routes, .attention, .facts, .hits) bdi, dialog h2');
  return [...names].filter(isCut).map((name) => `${name.textContent} is cut`);
}

/** hiddenEnds runs in the page. It finds names whose last character is hidden. */
export async function hiddenEnds() {
  // A column that a resize adds is rendered, observed and fitted in separate frames.
  for (let frame = 0; frame < 6; frame++) await new Promise(requestAnimationFrame);
  const isHidden = (name) => {
    const texts = document.createTreeWalker(name, NodeFilter.SHOW_TEXT);
    const last = texts.lastChild();
    if (!last?.length || !name.checkVisibility()) return false;
    const end = new Range();
    end.setStart(last, last.length - 1);
    end.setEnd(last, last.length);
    const { right, bottom } = end.getBoundingClientRect();
    for (let box = last.parentElement; box && !box.matches('dialog'); box = box.parentElement) {
      const edge = box.getBoundingClientRect();
      if (getComputedStyle(box).overflow === 'hidden' && (right > edge.right + 1 || bottom > edge.bottom + 2)) return true;
    }
    return false;
  };
  return [...document.querySelectorAll('bdi.text')]
    .filter(isHidden)
    .map((name) => `the end of ${name.textContent.slice(0, 20)} is hidden`);
}

/** resize returns once the page has adapted to a width. */
export async function resize(page, width) {
  await page.setViewportSize({ width, height: 1000 });
  await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
}

/** survey returns what the checks find. A view is an address, a text that shows it has loaded, and the buttons of its dialogs or other actions. */
export async function survey({ page, open, seen, button, dialog }, views, widths, checks) {
  const problems = [];
  const look = async (address) => {
    for (const width of widths) {
      await resize(page, width);
      for (const check of checks)
        for (const problem of await page.evaluate(check)) problems.push(`#/${address.slice(0, 20)} at ${width} px: ${problem}`);
    }
  };
  for (const [address, text, ...actions] of views) {
    await open(address);
    await seen(text, page.getByRole('main'));
    await look(address);
    for (const action of actions) {
      if (typeof action === 'function') await action();
      else {
        await button(action).first().click();
        await dialog.waitFor();
      }
      await look(address);
      await page.keyboard.press('Escape');
      await dialog.waitFor({ state: 'detached' });
    }
  }
  return problems;
}
