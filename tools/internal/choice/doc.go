// Package choice decides which broker a command uses, and tells the user.
//
// The rule is flags (--url, --data), then the environment (MILLRACE_URL, MILLRACE_DATA), then the current context, then the local default
// folder. [ToChange] applies it. Scripts rely on what released commands read, so [ToQuery] and [ToReadFiles] each keep one older choice,
// and warn whenever it differs from the rule. No command passes over a flag for a setting. Choosing connects to nothing.
//
//	chosen, err := choice.ToChange(c.Flags())
//	chosen.Warn(c.ErrOrStderr())
//	broker, err := chosen.Connect()
//	err = broker.Do(ctx, http.MethodDelete, path, nil, nil)
//	chosen.SayChanged(c.ErrOrStderr())
package choice
