package server

import (
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Reconfigure takes over what of a configuration can change while the server runs: Limits, MemoryLimit, DiskFreeLimit; MaxMessageSize,
// Heartbeat, StallTimeout and CertificateName for connections that come from now on; and the names of the files that ReloadCertificates and
// ReloadDefinitions read. Nobody is disconnected and nothing deleted that exceeds a new limit. After an error, which Validate has too,
// nothing has changed.
func (s *Server) Reconfigure(cfg Config) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	s.broker.SetLimits(access.NodeLimits(cfg.Limits), cfg.MemoryLimit, uint64(cfg.DiskFreeLimit))
	s.definitions.name(cfg.Definitions, cfg.DefinitionsStrict)
	if s.certificates != nil {
		s.certificates.name(cfg.TLS)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next := cfg.amqp()
	next.Logger, next.Version = s.mu.amqp.Logger, s.mu.amqp.Version
	s.mu.amqp = next
	return nil
}
