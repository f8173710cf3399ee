package server

import (
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqttsn"
)

const (
	protocolMQTTSN      = "mqtt-sn"
	maxPredefinedTopics = 10_000
)

// MQTTSNConfig holds the UDP ports and the settings of MQTT-SN. There is no port by default.
type MQTTSNConfig struct {
	// Addresses are separated by commas.
	Addresses string
	// User and Password log in all clients, because the protocol has no login.
	User, Password string
	// Topics are the predefined topics, each as ID=TOPIC.
	Topics []string
}

func (c *MQTTSNConfig) gateway() (mqttsn.Config, error) {
	cfg := mqttsn.Config{User: c.User, Password: c.Password, Topics: map[uint16]string{}}
	if c.Addresses != "" && (c.User == "" || c.Password == "") {
		return cfg, errors.New("MQTT-SN has no login; name the user whose permissions apply with mqtt-sn-user and mqtt-sn-pass")
	}
	if len(c.Topics) > maxPredefinedTopics {
		return cfg, fmt.Errorf("MQTT-SN takes at most %d predefined topics", maxPredefinedTopics)
	}
	for _, text := range c.Topics {
		number, name, _ := strings.Cut(text, "=")
		id, err := strconv.ParseUint(number, 10, 16)
		if err != nil || id == 0 || id == math.MaxUint16 || cfg.Topics[uint16(id)] != "" || !message.ValidTopic([]byte(name)) {
			return cfg, fmt.Errorf("the MQTT-SN topic %q is not ID=TOPIC with an unused ID from 1 to 65534", text)
		}
		cfg.Topics[uint16(id)] = name
	}
	return cfg, nil
}

func (c *MQTTSNConfig) listen(address string) (net.Listener, error) {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return nil, err
	}
	cfg, _ := c.gateway() // already validated
	return mqttsn.New(socket.(*net.UDPConn), cfg), nil
}

// MQTTSNAddrs returns the addresses of the UDP ports for MQTT-SN.
func (s *Server) MQTTSNAddrs() []net.Addr { return s.addrs(protocolMQTTSN) }
