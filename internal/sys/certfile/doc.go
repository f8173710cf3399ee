// Package certfile parses certificates and keys from PEM or DER data.
//
// An unreadable certificate is an error and is never skipped: an incomplete chain would fail at the clients, which report
// only "unknown CA". The package opens no files; the name argument is for error messages.
//
//	certificates, err := certfile.Certificates("chain.pem", data) // all of them; at least one
package certfile
