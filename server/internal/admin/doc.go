// Package admin serves RabbitMQ's management API, as RabbitMQ's tools expect it, and Millrace's extensions to it.
//
// One table (endpoints.go) lists every endpoint and the access it requires. That table alone routes, authorizes and
// documents requests. Reads go through package monitor. Changes go through package topology, with the user's own
// permissions. Handlers run in the goroutines of net/http. A request ends when its user's rights do (revocation.go), and
// its memory is counted for its user (memory.go). An endpoint checks its permissions before it reads a body (upload.go).
//
//	api := admin.New(admin.Config{Broker: b, Monitor: monitor.New(b), …})
//	http.Serve(listener, api)          // requires a login
//	http.Serve(socket, api.Operator()) // full access for anyone who can open the socket
//
// In a cluster only the leader has a broker, and so an [API]. The other nodes relay most requests to it, and answer the rest with a
// [NodeAPI]. A transfer of leadership outlives the API that authorized it: see [Defer].
//
// A cluster may have several groups, each with its own leader and API. The table gives every endpoint a scope (scope.go), by which a
// [Router] picks the group. For lists and totals, the API that is asked logs the user in, asks all groups with the same credentials
// (parts.go), and merges their answers (merge*.go).
//
// For the web console, session.go handles logins, live.go streams updates and log.go reads the log. log_command.go serves
// the log commands with --url.
//
// Objects are JSON with RabbitMQ's field names; package api declares Millrace's own answers.
// A response without a body has status 201 if it created something,
// otherwise 204. An error response has the fields "error" and "reason".
//
// # Adding a route
//
// Add it to endpoints.go with the tag that it needs, and add a row to rigs/permtest/rows_http_test.go. Declare an answer of our own in
// internal/api. If the route removes, moves or sends messages, or takes a setting or a right away, it needs an action (actions.go), and a row
// in the contract table "remove". plans.go then serves its plans.
package admin
