package server

import (
	"crypto/tls"
	"errors"
	"slices"
	"sync/atomic"
)

// certificates are those that a listener shows, and those that it trusts. They can be read again while it listens.
type certificates struct {
	files   atomic.Pointer[TLSConfig]
	current atomic.Pointer[tls.Config]
}

// needsTLS reports whether any port uses TLS.
func (c Config) needsTLS() bool {
	return slices.ContainsFunc(c.listeners(), func(l listener) bool { return l.secure })
}

// certificates reads the files if a port needs them.
func (c Config) certificates() (*certificates, error) {
	if !c.needsTLS() {
		return nil, nil
	}
	shown := new(certificates)
	shown.files.Store(&c.TLS)
	return shown, shown.load()
}

// load reads the files. After an error those that were read before stay in use.
func (c *certificates) load() error {
	config, err := c.files.Load().Load()
	if err != nil {
		return err
	}
	c.current.Store(config)
	return nil
}

// name says which files the next load reads. What is asked of clients stays as it is: listeners have told their sessions.
func (c *certificates) name(files TLSConfig) {
	files.Verify = c.files.Load().Verify
	c.files.Store(&files)
}

// config returns the TLS configuration for a listener. Each handshake uses the most recently loaded certificates. Clients are asked for
// theirs only if verifyClients is set and the verify mode says so.
func (c *certificates) config(verifyClients bool) *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		config := c.current.Load()
		if !verifyClients {
			config = config.Clone()
			config.ClientAuth = tls.NoClientCert
		}
		return config, nil
	}}
}

// ReloadCertificates reads the files with certificates again, for connections that come from now on. After an error
// nothing has changed.
func (s *Server) ReloadCertificates() error {
	if s.certificates != nil {
		return s.certificates.load()
	}
	return errors.New("the server was started without certificates")
}
