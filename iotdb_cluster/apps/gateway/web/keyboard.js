// Lets the keyboard operate a search box and the tree below it.

// In the box, the down arrow moves to the first item, and Enter chooses it. `finishSearch` resolves when the tree shows
// the matches of the typed text, because a fast typist presses Enter before the search has begun.
export function connectKeys(input, tree, finishSearch) {
  const items = () => [...tree.querySelectorAll("[role=treeitem]")];

  input.addEventListener("keydown", async (event) => {
    const text = input.value;
    if (event.isComposing || !(event.key === "ArrowDown" || (event.key === "Enter" && text.trim()))) return;
    event.preventDefault();
    await finishSearch();
    const [first] = items();
    if (!first || input.value !== text) return;
    if (event.key === "ArrowDown") first.focus();
    else if (first.ariaSelected !== "true" && first.ariaExpanded !== "true") first.click();
  });

  tree.addEventListener("keydown", (event) => {
    const all = items();
    const at = all.indexOf(document.activeElement);
    const { ariaExpanded } = document.activeElement;
    if (event.key === "ArrowDown") all[at + 1]?.focus();
    else if (event.key === "ArrowUp") (all[at - 1] ?? input).focus();
    else if ((event.key === "ArrowRight" && ariaExpanded === "false") || (event.key === "ArrowLeft" && ariaExpanded === "true")) document.activeElement.click();
    else return;
    event.preventDefault();
  });
}
