// Package api declares the JSON of Millrace's own HTTP endpoints, for the server and its clients.
package api
