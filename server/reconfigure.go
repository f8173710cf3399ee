package server

import "math"

// Reconfigure applies the settings that can change while the server runs: Limits, MemoryLimit, DiskFreeLimit and BridgeHosts;
// MaxMessageSize, Heartbeat, StallTimeout, CertificateName and AMQP1 for new connections; and the names of the files that ReloadCertificates and
// ReloadDefinitions read. Exceeding a new limit disconnects no client and deletes nothing. Reconfigure fails only if Validate does,
// and then changes nothing.
func (s *Server) Reconfigure(cfg Config) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	s.definitions.name(cfg.Definitions, cfg.DefinitionsStrict)
	if s.certificates != nil {
		s.certificates.name(cfg.TLS)
	}
	if s.httpsCertificates != nil {
		s.httpsCertificates.name(cfg.httpsTLS())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next := *s.config.Load()
	next.Limits, next.MemoryLimit, next.DiskFreeLimit = cfg.Limits, cfg.MemoryLimit, cfg.DiskFreeLimit
	next.MaxMessageSize, next.Heartbeat, next.NoHeartbeat = cfg.MaxMessageSize, cfg.Heartbeat, cfg.NoHeartbeat
	next.StallTimeout, next.CertificateName, next.AMQP1 = cfg.StallTimeout, cfg.CertificateName, cfg.AMQP1
	next.BridgeHosts = cfg.BridgeHosts
	s.setConfigLocked(&next)
	s.role.reconfigure(&next)
	return nil
}

func (s *Server) setConfigLocked(cfg *Config) {
	s.config.Store(cfg)
	s.memoryLimit.Store(int64(min(cfg.MemoryLimit.InBytes(), math.MaxInt64)))
}
