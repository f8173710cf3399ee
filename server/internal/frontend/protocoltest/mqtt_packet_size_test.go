package protocoltest_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

func TestGroupKeepsAMessageThatIsTooLargeForAMember(t *testing.T) {
	s := newSite(t, server.Config{})
	large := "t/" + strings.Repeat("x", 200)
	small := connectMQTT(t, s.address, mqtt.V5, "small", withNumber(mqtt.MaximumPacketSize, 100))
	small.subscribe("$share/g/t/#:1")
	other := connectMQTT(t, s.address, mqtt.V5, "other")
	other.subscribe("$share/g/t/#:1")
	for range 3 { // the members take turns
		s.send(large)
		other.expect(large + "=x/1")
	}
}
