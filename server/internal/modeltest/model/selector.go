package model

import "strings"

// Selectors are some selectors, each with its meaning.
var Selectors = map[string]func(*Message) bool{
	"":                              func(*Message) bool { return true },
	"color = 'red'":                 func(m *Message) bool { return m.Color == "red" },
	"NOT color IN ('red')":          func(m *Message) bool { return m.Color != "" && m.Color != "red" }, // unknown without the header
	"color IS NULL OR priority > 5": func(m *Message) bool { return m.Color == "" || m.Priority > 5 },
	"JMSPriority BETWEEN 3 AND 6":   func(m *Message) bool { return m.Priority == 0 || m.Priority >= 3 && m.Priority <= 6 },
	"routing_key LIKE '%._'":        func(m *Message) bool { return len(m.Key) > 1 && m.Key[len(m.Key)-2] == '.' },
	"body.order.even":               func(m *Message) bool { return strings.Contains(m.Body, `"even":true`) },
	"body.order IS NULL AND color > 1 OR color = 'blue'": func(m *Message) bool { return m.Color == "blue" },
}
