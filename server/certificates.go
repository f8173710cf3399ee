package server

import (
	"crypto/tls"
	"errors"
	"slices"
	"sync/atomic"
)

// certificates holds the server's certificate and the trusted authorities. They can be reloaded while the server runs.
type certificates struct {
	files   atomic.Pointer[TLSConfig]
	current atomic.Pointer[tls.Config]
}

// needsTLS reports whether any port uses TLS.
func (c Config) needsTLS() bool {
	return slices.ContainsFunc(c.listeners(), func(l listener) bool { return l.secure })
}

// certificates loads the files, or returns nil if no port uses TLS.
func (c Config) certificates() (*certificates, error) {
	if !c.needsTLS() {
		return nil, nil
	}
	shown := new(certificates)
	shown.files.Store(&c.TLS)
	return shown, shown.load()
}

// load reads the files. After an error the previous certificates stay in use.
func (c *certificates) load() error {
	config, err := c.files.Load().Load()
	if err != nil {
		return err
	}
	c.current.Store(config)
	return nil
}

// name sets the files that the next load reads. The verify mode stays the same, because the login mechanisms of a port depend on it.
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

// ReloadCertificates reads the certificate files again, for new connections. An error leaves the old certificates in use.
func (s *Server) ReloadCertificates() error {
	if s.certificates != nil {
		return s.certificates.load()
	}
	return errors.New("the server was started without certificates")
}
