// Package control lets a local operator reach a running broker, by HTTP over a Unix socket in the data folder. There are
// no passwords: anyone who can write to the socket (the folder's owner and root) may do anything. The socket serves the
// management API under /api/ and two more requests:
//
//	POST /backup {"to": "/srv/backup/monday"}
//	200 {"version": "0.1.0", "first": 1, "last": 4711, "index_mark": 4700, "time": "…"}
//
//	POST /index {"to": "look-1"}, a name in the data folder
//	200 {}
//
// On failure both return {"error": "…"}, with status 409 if the work did not start, or 500 if it failed and was cleaned
// up.
//
// The package reaches the broker only through an [Operator]. The server calls Listen and runs Serve, which uses one
// goroutine per connection; Close stops them and waits. Tools use a [Client]:
//
//	c, err := control.Dial("/var/lib/millrace")
//	done, err := c.Backup(ctx, "/srv/backup/monday")
package control
