// Package console serves the web console. The console is built from the sources in ui and embedded, so the binary needs
// no other file and the page needs no other host.
//
// The page reads and changes everything through the management API (package admin) with the user's permissions, so a
// script can do anything the page can. It gets updates from GET /api/live, and none while it is hidden.
//
//	http.Serve(listener, console.Handler(api))
//
// Charts come from GET /api/charts. Past messages come from 'millrace log', through GET /api/log/…. That command runs as a separate process: inside the broker,
// searching a large log would take memory and time from clients and could not be stopped at once.
//
// The files in dist are the output of `npm ci && npm run build` in ui, which ui/verify checks. They are committed so that
// `go install` and `make run` do not need Node.
//
// Queue URLs match RabbitMQ's (/#/queues/%2F/NAME), so links in dashboards and alerts keep working.
//
// # Adding a page
//
// In ui, with Node.js 26, run `npm ci`. `MILLRACE_API=http://127.0.0.1:15672 npx vite` previews changes with a broker's data. Run
// `make console` and commit the embedded files. `make console-test` checks them in Chromium; PICTURES=docs/images also renews the screenshots.
// `node test/browser.mjs PROGRAM login plans` runs only those files of test/steps.
//
// An action that removes, moves or sends messages, or takes a setting or a right away, uses PlanDialog in ui/src/parts/plan.tsx. The page
// only builds the request. Counts, warnings and wording come from the broker's plan.
package console
