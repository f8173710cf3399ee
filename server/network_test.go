package server_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server"
)

func TestOnlyASingleStackPortKeepsToOneVersionOfIP(t *testing.T) {
	c := server.Config{SingleStackPorts: []string{"1883"}}
	for address, want := range map[string]string{"0.0.0.0:1883": "tcp4", "[::]:1883": "tcp6", ":1883": "tcp", "localhost:1883": "tcp", "0.0.0.0:5672": "tcp"} {
		if got := c.Network(address); got != want {
			t.Errorf("%s: %s, want %s", address, got, want)
		}
	}
}
