// What a view shows while it has no data.

import type { ComponentChildren, VNode } from "preact";
import type { Polled } from "../api/polling";
import type { ApiError } from "../api/requests";
import { sentence, visible } from "../text/format";

const MESSAGE_LENGTH_MAX = 4_000;

/** Messages have their commands in backticks. */
export function Message({ text }: { text: string }): VNode {
  return (
    <span>
      {visible(text, MESSAGE_LENGTH_MAX)
        .split(/`([^`]+)`/)
        .map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part))}
    </span>
  );
}

export function Failure({
  error,
  children,
}: {
  error?: ApiError;
  children?: ComponentChildren;
}): VNode | null {
  return error ? (
    <div class="notice bad" role="alert">
      <Message text={sentence(error.message)} />
      {children}
    </div>
  ) : null;
}

export function Empty({ text }: { text: string }): VNode {
  return (
    <p class="empty">
      <Message text={text} />
    </p>
  );
}

export function Loaded<T>({
  from: { data, error, refresh },
  children,
}: {
  from: Polled<T>;
  children: (data: T) => ComponentChildren;
}): VNode {
  return (
    <>
      <Failure error={error}>
        <button type="button" onClick={refresh}>
          Try again
        </button>
      </Failure>
      {data === undefined ? (
        !error && (
          <p class="empty loading" role="status">
            Loading…
          </p>
        )
      ) : (
        <div class={error ? "loaded outdated" : "loaded"}>{children(data)}</div>
      )}
    </>
  );
}
