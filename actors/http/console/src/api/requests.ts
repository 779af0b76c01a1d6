// Requests to the node that has served the page.

const TOKEN_KEY = "pyralog-token";
/** The window gets this event when the node refuses the login. */
export const LOGIN_REFUSED = "login-refused";

export class ApiError extends Error {
  constructor(
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

export function toApiError(cause: unknown): ApiError {
  if (cause instanceof ApiError) return cause;
  const isNetwork = cause instanceof TypeError || cause instanceof DOMException;
  return isNetwork
    ? new ApiError("no-response", "the node does not respond")
    : new ApiError("invalid-response", String(cause));
}

/** The token ends with its tab. */
export const token = {
  get: (): string | null => sessionStorage.getItem(TOKEN_KEY),
  set: (value: string): void => sessionStorage.setItem(TOKEN_KEY, value),
  remove: (): void => sessionStorage.removeItem(TOKEN_KEY),
};

/** A tag for templates that percent-encodes their values. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw({ raw: parts }, ...values.map(encodeURIComponent));
}

interface RequestOptions {
  method?: string;
  body?: unknown;
  signal?: AbortSignal;
  authorization?: string;
}

async function send(
  address: string,
  { method, body, signal, authorization }: RequestOptions,
): Promise<Response> {
  // The browser would remove such a part, and the request would reach another route.
  if (/\/(\.|%2e){1,2}([/?]|$)/i.test(address))
    throw new ApiError("invalid-name", "a browser cannot ask for the names . and ..; use the command line");
  const login = authorization ?? (token.get() && `Bearer ${token.get()}`);
  const response = await fetch(address.startsWith("registry/") ? address : `v1/${address}`, {
    method: method ?? (body === undefined ? "GET" : "POST"),
    headers: login ? { authorization: login } : {},
    body: JSON.stringify(body),
    cache: "no-store",
    signal,
  });
  if (response.ok) return response;
  if ([414, 431].includes(response.status))
    throw new ApiError("invalid-name", "the key or name is too long for an address; use SQL");
  // The schema registry has the errors of another API.
  const { error, error_code, message } = await response.json().catch(() => ({}));
  if (response.status === 401 && !authorization) dispatchEvent(new Event(LOGIN_REFUSED));
  throw new ApiError(
    error?.code ?? String(error_code ?? "invalid-response"),
    error?.message ?? message ?? `the response has the status ${response.status}`,
  );
}

export async function request<T>(address: string, options: RequestOptions = {}): Promise<T> {
  return (await send(address, options)).json();
}

/** The documents of a response that has one on each line. A line with an error throws it. */
export async function* stream<T>(
  address: string,
  options: RequestOptions,
  parse: (line: string) => unknown = JSON.parse,
): AsyncGenerator<T> {
  const reader = (await send(address, options)).body?.pipeThrough(new TextDecoderStream()).getReader();
  if (!reader) return;
  try {
    for (let rest = "", isOver = false; !isOver;) {
      const { value = "\n", done } = await reader.read();
      const lines = value.split("\n");
      lines[0] = rest + lines[0];
      [rest, isOver] = [lines.pop() ?? "", done];
      for (const line of lines.filter(Boolean)) {
        const found = parse(line) as T & { error?: ApiError };
        if (found.error) throw new ApiError(found.error.code, found.error.message);
        yield found as T;
      }
    }
  } finally {
    // A stream that has failed cannot be cancelled, and has thrown its error above.
    reader.cancel().catch(() => {});
  }
}

export async function requestLines<T>(address: string, options: RequestOptions): Promise<T[]> {
  const all: T[] = [];
  for await (const line of stream<T>(address, options)) all.push(line);
  return all;
}
