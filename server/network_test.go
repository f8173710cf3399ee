package server

import "testing"

func TestOnlyASingleStackPortKeepsToOneVersionOfIP(t *testing.T) {
	c := Config{SingleStackPorts: []string{"1883"}}
	for address, want := range map[string]string{"0.0.0.0:1883": "tcp4", "[::]:1883": "tcp6", ":1883": "tcp", "localhost:1883": "tcp", "0.0.0.0:5672": "tcp"} {
		if got := c.network(address); got != want {
			t.Errorf("%s: %s, want %s", address, got, want)
		}
	}
}
