package server

import (
	"cmp"
	"crypto/tls"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/transport"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

// certificates holds the server's certificate and the trusted authorities. They can be reloaded while the server runs.
type certificates struct {
	files   atomic.Pointer[TLSConfig]
	current atomic.Pointer[tls.Config]
}

// needsTLS reports whether a port for AMQP or MQTT uses TLS.
func (c Config) needsTLS() bool {
	return slices.ContainsFunc(c.listeners(), func(l listener) bool { return l.secure && l.service != serviceAPI })
}

// UsesTLS reports whether any port uses TLS.
func (c Config) UsesTLS() bool { return c.needsTLS() || c.HTTPSListen != "" }

// httpsTLS returns the TLS configuration of the management API.
func (c Config) httpsTLS() TLSConfig {
	own := c.HTTPS
	own.CertificateFile, own.KeyFile = cmp.Or(own.CertificateFile, c.TLS.CertificateFile), cmp.Or(own.KeyFile, c.TLS.KeyFile)
	own.AuthorityFile, own.MinVersion = cmp.Or(own.AuthorityFile, c.TLS.AuthorityFile), cmp.Or(own.MinVersion, c.TLS.MinVersion)
	own.Ciphers, own.MaxChain = c.TLS.Ciphers, c.TLS.MaxChain
	return own
}

// loadCertificates reads the files that the TLS ports need.
func (s *Server) loadCertificates(cfg *Config) (err error) {
	if cfg.needsTLS() {
		s.certificates, err = newCertificates(cfg.TLS)
	}
	if err == nil && cfg.HTTPSListen != "" {
		s.httpsCertificates, err = newCertificates(cfg.httpsTLS())
	}
	return err
}

func newCertificates(files TLSConfig) (*certificates, error) {
	c := new(certificates)
	c.files.Store(&files)
	return c, c.load()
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

// config returns the TLS configuration for a listener. Each handshake uses the most recently loaded certificates.
func (c *certificates) config() *tls.Config {
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		transport.NoteHello(hello)
		return c.current.Load(), nil
	}}
}

// allCertificates returns the sets of certificates that are in use.
func (s *Server) allCertificates() []*certificates {
	return slices.DeleteFunc([]*certificates{s.certificates, s.httpsCertificates}, func(c *certificates) bool { return c == nil })
}

// ReloadCertificates reads the certificate files again, for new connections. A port whose files have an error keeps its old certificates.
func (s *Server) ReloadCertificates() (err error) {
	all := s.allCertificates()
	if len(all) == 0 {
		return errors.New("the server was started without certificates")
	}
	for _, c := range all {
		err = cmp.Or(err, c.load())
	}
	return err
}

// shownCertificates lists each server certificate once, for the management API.
func (s *Server) shownCertificates() (all []monitor.Certificate) {
	for _, set := range s.allCertificates() {
		for _, c := range set.current.Load().Certificates {
			if c.Leaf != nil {
				all = append(all, monitor.Certificate{Subject: c.Leaf.Subject.String(), Ends: c.Leaf.NotAfter})
			}
		}
	}
	return slices.Compact(all)
}
