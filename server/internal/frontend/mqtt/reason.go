package mqtt

import (
	"errors"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// maxReasonString limits a reason string, in bytes. Its text may quote names that the client has sent.
const maxReasonString = 4 << 10

// textFor returns what the client may be told about err. The caller must log err.
func (c *conn) textFor(err error) string {
	if fault, ok := errors.AsType[*mqtt.Error](err); ok {
		return fault.Error()
	}
	if asked, ok := errors.AsType[*ending](err); ok {
		if asked.cause != nil {
			return asked.code.String() + ": " + c.textFor(asked.cause)
		}
		return asked.Error()
	}
	if kind := c.EndingOf(err); kind != frontend.Shutdown {
		return kind.Text(err)
	}
	return shuttingDown.text
}

// reasonString returns properties with a reason string, for a reply with other bytes of reason codes. They are empty if the reply would
// exceed the client's maximum packet size (MQTT-3.2.2-19).
func (c *conn) reasonString(text string, other int) mqtt.Properties {
	text = strings.Map(func(r rune) rune {
		if !mqtt.ValidName(string(r)) {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), maxReasonString)], "?"))
	if !c.hasRoom(len(text) + other) {
		return nil
	}
	return mqtt.Properties(nil).AppendText(mqtt.ReasonString, []byte(text))
}

// hasRoom reports whether the client accepts a reply that has size bytes besides its fixed fields and the header of one property.
func (c *conn) hasRoom(size int) bool {
	const overhead = 5 + 3 + 4 + 3 // fixed header, identifier and code, length of the properties, property header
	return c.maxPacketSize == 0 || overhead+size <= int(c.maxPacketSize)
}
