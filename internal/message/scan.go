package message

import (
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
)

// ScanHeaders makes the one pass over a new message's headers that every publish pays for. It sets Sequenced and Transactional, clears
// Due, and reports whether the message needs [Message.CheckSchedule], and whether its CC and BCC headers must be read. That reading reports
// a malformed table. A message in the stored form of AMQP 1.0 or 0-10 is adopted: see [Message.Adopt].
func (m *Message) ScanHeaders() (scheduled, copies bool) {
	m.Due, m.Sequenced, m.Transactional = 0, false, false
	table, ok := m.Header.Headers()
	if !ok {
		return false, false
	}
	s, stored := table.Scan(), false
	for s.Next() {
		switch string(s.Key()) {
		case HeaderCopies, HeaderBlindCopies:
			copies = true
		case HeaderDeliveryTime, HeaderDeliveryDelay:
			scheduled = true
		case HeaderSequence:
			m.Sequenced = true
		case HeaderTransactionID:
			m.Transactional = !xnative.FromMQTT(&m.Header, m.Flags) // in MQTT it is an ordinary user property
		case sections.HeaderShown, headerNative:
			stored = true
		}
	}
	if stored {
		m.Adopt()
	}
	return scheduled, copies || s.Err() != nil
}

// Adopt makes a message that arrives in the stored form, from an archive or another broker, a message of AMQP 1.0 or 0-10 again. Other
// messages stay as they are.
func (m *Message) Adopt() {
	m.adoptSections()
	m.adoptNative()
}
