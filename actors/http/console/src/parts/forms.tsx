// Forms, dialogs and the filter of lists.

import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { change, parameter } from "../address";
import { ApiError, toApiError } from "../api/requests";
import { visible } from "../text/format";
import { Failure } from "./states";

/** Returns the value of a field by its name. */
export type Fields = (name: string) => string;

export function onSubmit(handle: (field: Fields) => unknown): (event: Event) => void {
  return (event) => {
    event.preventDefault();
    const values = new FormData(event.currentTarget as HTMLFormElement);
    handle((name) => String(values.get(name) ?? ""));
  };
}

export const optionalNumber = (text: string): number | undefined => (text ? Number(text) : undefined);

/** Reads lines of the form NAME=VALUE. */
export function pairs(text: string): [string, string][] {
  return text
    .split(/\r?\n/)
    .filter((line) => line.trim())
    .map((line) => {
      const at = line.indexOf("=");
      if (at < 1) throw new ApiError("invalid-input", `the line '${line}' must have the form name=value`);
      return [line.slice(0, at), line.slice(at + 1)];
    });
}

interface FormProps {
  action: string;
  destroys?: boolean;
  run: (field: Fields) => Promise<unknown>;
  children: ComponentChildren;
}

export function Form({ action, destroys, run, children }: FormProps): VNode {
  const [{ isBusy, error }, setState] = useState<{ isBusy?: boolean; error?: ApiError }>({});
  const submit = (field: Fields): void => {
    setState({ isBusy: true });
    run(field).then(
      () => setState({}),
      (cause) => setState({ error: toApiError(cause) }),
    );
  };
  return (
    <form class="form" onSubmit={onSubmit(submit)}>
      {children}
      <Failure error={error}>
        {error?.code === "no-response" &&
          "The request may have had its effect. Check that before you repeat it."}
      </Failure>
      <button type="submit" class={destroys ? "danger" : "primary"} disabled={isBusy}>
        {isBusy ? "Waiting for the node…" : action}
      </button>
    </form>
  );
}

/** Closes the open dialog, so that the focus returns to where it was. */
export const closeDialog = (): void => document.querySelector("dialog")?.close();

export function Dialog({
  title,
  isPanel,
  onClose,
  children,
}: {
  title: string;
  isPanel?: boolean;
  onClose: () => void;
  children: ComponentChildren;
}): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    dialog.current?.showModal();
    dialog.current?.querySelector<HTMLElement>("input, select")?.focus();
  }, []);
  return (
    <dialog ref={dialog} class={isPanel ? "panel" : undefined} aria-label={title} onClose={onClose}>
      <header>
        <h2>{title}</h2>
        <button type="button" onClick={closeDialog}>
          Close
        </button>
      </header>
      {children}
    </dialog>
  );
}

export function DialogButton({
  title,
  isPrimary,
  children,
}: {
  title: string;
  isPrimary?: boolean;
  children: ComponentChildren;
}): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button type="button" class={isPrimary ? "primary" : undefined} onClick={() => setOpen(true)}>
        {title}
      </button>
      {isOpen && (
        <Dialog title={title} onClose={() => setOpen(false)}>
          {children}
        </Dialog>
      )}
    </>
  );
}

export function DeleteButton({
  noun,
  name,
  loses,
  run,
}: {
  noun: string;
  name: string;
  loses: string;
  run: () => Promise<unknown>;
}): VNode {
  const confirm = async (field: Fields): Promise<void> => {
    if (field("name") !== visible(name))
      throw new ApiError("invalid-input", "the name differs, so nothing was deleted");
    await run();
  };
  return (
    <DialogButton title={`Delete ${noun}`}>
      <Form action="Delete" destroys run={confirm}>
        <p>
          This deletes <code>{visible(name)}</code> with {loses}. You cannot undo it.
        </p>
        <label>
          Type its name to confirm
          <input name="name" required autocomplete="off" />
        </label>
      </Form>
    </DialogButton>
  );
}

export function Filter({ label }: { label: string }): VNode {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={parameter("filter") ?? ""}
      onInput={(event) => change({ filter: event.currentTarget.value || undefined })}
    />
  );
}

export function filtered<Row>(rows: Row[], text: (row: Row) => string): Row[] {
  const wanted = parameter("filter")?.toLowerCase();
  return wanted ? rows.filter((row) => text(row).toLowerCase().includes(wanted)) : rows;
}

export const unlessFiltered = (empty: string): string =>
  parameter("filter") ? "Nothing matches. Change the filter." : empty;
