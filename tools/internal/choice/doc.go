// Package choice decides which broker a command uses, and tells the user.
//
// The rule is flags (--url, --data), then the environment (MILLRACE_URL, MILLRACE_DATA), then the current context, then the local default
// folder. A command that cannot use the chosen broker fails, and does not try the next. Only a few that inspect a data folder go on to
// [Choice.Local]. Choosing connects to nothing.
//
//	chosen, err := choice.Broker(c.Flags())
//	broker, err := chosen.Connect()
//	err = broker.Do(ctx, http.MethodDelete, path, nil, nil)
//	chosen.SayChanged(c.ErrOrStderr())
package choice
