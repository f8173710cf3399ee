// Package lane has the only reasons for which .ci/run accepts a skipped test. Any other skip fails the run, so every test belongs to a lane.
//
//	lane.Nightly(t, "needs RabbitMQ")                  // runs from the size nightly on
//	lane.RunByClients(t)                               // `make clients` runs it, with programs that it installs
//	lane.Unsupported(t, "the processor has no AES")    // cannot run on this machine
//
// A missing program is none of these, because .ci/run installs every program. Use t.Skip for that: `make test` then still passes on a
// machine that has only Go.
//
// Only tests and ../gotest import this package. It starts no goroutines.
package lane
