package server

import "errors"

// portLimit returns the maximum number of connections to an HTTP port, or 0 for no limit.
func (c *Config) portLimit(l *listener) int {
	switch {
	case l.service == serviceMQTT:
		return c.MQTT.WebSocketMaxConnections
	case l.service != serviceAPI:
		return 0
	case l.secure:
		return c.HTTPSMaxConnections
	}
	return c.HTTPMaxConnections
}

func (c *Config) validatePortLimits() error {
	if min(c.HTTPMaxConnections, c.HTTPSMaxConnections, c.MQTT.WebSocketMaxConnections) < 0 {
		return errors.New("a port's connection limit must not be negative")
	}
	return nil
}
