// One query at a time, which the user starts and can cancel.

import { useEffect, useState } from "preact/hooks";
import { ApiError, toApiError } from "../api/requests";

export interface QueryWork {
  running?: AbortController;
  error?: ApiError;
  /** Cancels the work before it. */
  start: (work: (signal: AbortSignal) => Promise<void>) => void;
}

export function useQueryWork(): QueryWork {
  const [{ running, error }, setWork] = useState<Omit<QueryWork, "start">>({});
  // The node cancels a query when its connection ends.
  useEffect(() => () => running?.abort(), [running]);
  const start = (work: (signal: AbortSignal) => Promise<void>): void => {
    const own = new AbortController();
    const end = (failure?: ApiError): void =>
      setWork((now) => (now.running === own ? { error: failure } : now));
    running?.abort();
    setWork({ running: own });
    work(own.signal).then(
      () => end(),
      (cause) =>
        end(own.signal.aborted ? new ApiError("cancelled", "the query was cancelled") : toApiError(cause)),
    );
  };
  return { running, error, start };
}
