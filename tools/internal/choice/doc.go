// Package choice decides which broker a command uses, and tells the user.
//
// The rule is flags (--url, --data), then the environment (MILLRACE_URL, MILLRACE_DATA), then the current context, then the local default
// folder. It has no exceptions: a command that cannot use the chosen broker fails, and does not try the next. Choosing connects to nothing.
//
//	chosen, err := choice.Broker(c.Flags())
//	broker, err := chosen.Connect()
//	err = broker.Do(ctx, http.MethodDelete, path, nil, nil)
//	chosen.SayChanged(c.ErrOrStderr())
package choice
