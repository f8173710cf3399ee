package settings

import (
	"math"
	"strings"
)

// amqp1Translations has the keys of AMQP 1.0.
var amqp1Translations = []translation{
	{"session_max_per_connection", "amqp1-max-sessions", nil},
	{"link_max_per_session", "amqp1-max-links", atMost(math.MaxInt32)},
	{"max_link_credit", "amqp1-link-credit", nil},
	{"max_incoming_window", "amqp1-incoming-window", nil},
	{"frame_max", "amqp1-max-frame-size", frameMax},
	{"deprecated_features.permit.amqp_address_v1", "amqp1-address-v1", nil},
	{"amqp1.transaction_timeout", "amqp1-transaction-timeout", transactionTimeout},
}

// alsoSets has the keys that set a second flag, to the value as it is written. RabbitMQ has one anonymous user for all protocols.
var alsoSets = map[string]string{
	"anonymous_login_user": "amqp1-anonymous-user",
	"anonymous_login_pass": "amqp1-anonymous-pass",
}

// frameMax reads a size, in which 0 means no limit, and brings it into the range of the flag.
func frameMax(l line, _ file) (string, error) {
	const least, most, ofAMQP091 = 8 << 10, 1 << 20, 128 << 10
	n, err := bytesOf(l.value)
	switch {
	case err != nil:
		return "", err
	case n == ofAMQP091:
		return inBytes(n), nil
	case n == 0:
		n = most
	}
	return inBytes(min(max(n, least), most)), warning("applies only to AMQP 1.0, between 8KiB and 1MiB; AMQP 0-9-1 always offers 128KiB")
}

// transactionTimeout reads milliseconds, or none.
func transactionTimeout(l line, f file) (string, error) {
	if strings.EqualFold(l.value, "none") {
		return "0", nil
	}
	return consumerTimeout(l, f)
}
