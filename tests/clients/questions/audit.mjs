// Runs the server audits of `graphql-http` against GRAPHQL_URL, and prints their results as JSON.

import { serverAudits } from "graphql-http";

const { GRAPHQL_URL: url, GRAPHQL_AUTHORIZATION: authorization } = process.env;

function fetchFn(target, options = {}) {
  return fetch(target, { ...options, headers: { ...options.headers, authorization } });
}

// One at a time, because a node queues queries and refuses those that wait too long.
const results = [];
for (const audit of serverAudits({ url, fetchFn })) {
  const { id, name, status, reason } = await audit.fn();
  results.push({ id, name, status, reason });
}

// Unread response bodies would keep the process alive.
process.stdout.write(JSON.stringify(results), () => process.exit(0));
