// Package httpauth authenticates and authorises users through an HTTP service written for RabbitMQ's rabbitmq_auth_backend_http. It sends
// the same parameters and accepts the same answers: "allow", followed by tags for a login, and "deny", followed by a reason for the log.
//
// Anything but a timely "allow" denies access, and the log says why: the service was slow or down, or its response was too long or invalid.
// An "allow" is cached briefly for all of the user's connections. Denials are not cached, so a new permission takes effect at once.
// Passwords are never stored and never appear in errors.
//
// The package has no goroutines. A caller waits until the service answers, the timeout expires or the broker stops.
//
//	service, err := httpauth.New(ctx, httpauth.Config{UserURL: "https://id.example.com/user", …}, nil, logger)
//	login, err := service.Authenticate(access.Credentials{Name: "ann", Password: "…"})
//	login.Authority.Allows("/", access.Write, access.Exchange("orders"))
package httpauth
