// Saves data as a file.

const KEPT_MS = 60_000;

export function download(name: string, content: BlobPart): void {
  // With this type, no browser shows the content as a page.
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEPT_MS);
}
