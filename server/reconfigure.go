package server

import (
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Reconfigure applies the settings that can change while the server runs: Limits, MemoryLimit and DiskFreeLimit; MaxMessageSize,
// Heartbeat, StallTimeout and CertificateName for new connections; and the names of the files that ReloadCertificates and
// ReloadDefinitions read. Exceeding a new limit disconnects no client and deletes nothing. Reconfigure fails only if Validate does,
// and then changes nothing.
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
	next.Version = s.mu.amqp.Version
	s.mu.front, s.mu.amqp = s.frontConfig(&cfg), next
	return nil
}
