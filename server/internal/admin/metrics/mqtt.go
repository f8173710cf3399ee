package metrics

import dto "github.com/prometheus/client_model/go"

// MQTT has the counts that exist only for MQTT.
type MQTT struct {
	Connected int // sessions with a client
	Away      int // sessions without one
	Retained  int // messages
	Takeovers uint64
}

// mqttMetrics are Millrace's own.
var mqttMetrics = []metric{
	{heading{"", "millrace_mqtt_sessions", "MQTT sessions, by whether their client is connected.", gauge}, func(s *scrape) []*dto.Metric {
		return []*dto.Metric{series(float64(s.mqtt.Connected), "state", "connected"), series(float64(s.mqtt.Away), "state", "away")}
	}},
	{heading{"", "millrace_mqtt_takeovers_total", "MQTT connections closed because another one used the same client id.", counter}, number(func(s *scrape) float64 {
		return float64(s.mqtt.Takeovers)
	})},
	{heading{"", "millrace_mqtt_retained_messages", "Retained messages.", gauge}, number(func(s *scrape) float64 { return float64(s.mqtt.Retained) })},
}
