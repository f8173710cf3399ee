// Package httpauth answers one question: what does an HTTP service say about this user? It asks a service that was written for
// RabbitMQ's rabbitmq_auth_backend_http, with the same parameters, and understands the same answers: allow, with tags behind it where
// somebody logs in, and deny, with a reason for the log.
//
// Whatever is not a clear yes in time is a no, and the log says why: a service that is slow, gone, answers too much or something else.
// A yes is good for a short time, for all connections of the same user. Nothing else is remembered, so a user who is let in anew
// does not wait. Passwords are never kept, nor are they in any error.
//
// The package has no goroutine. Whoever asks waits for the service, up to the time-out, or until the broker ends.
//
//	service, err := httpauth.New(ctx, httpauth.Config{UserURL: "https://id.example.com/user", …}, nil, logger)
//	login, err := service.Authenticate(access.Credentials{Name: "ann", Password: "…"})
//	login.Authority.Allows("/", access.Write, access.Exchange("orders"))
package httpauth
