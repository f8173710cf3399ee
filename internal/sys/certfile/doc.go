// Package certfile parses certificates and keys from PEM and DER data. It tolerates the ways people save them: UTF-16,
// byte-order marks, any or no line endings, files joined without a separator, and hyphens that a mail program turned into
// dashes.
//
// An unreadable certificate is an error and is never skipped: an incomplete chain would fail at the clients, which report
// only "unknown CA". The package opens no files; the name argument is for error messages.
//
//	certificates, err := certfile.Certificates("chain.pem", data) // all of them; at least one
package certfile
