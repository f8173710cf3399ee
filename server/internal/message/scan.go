package message

// ScanHeaders makes the one pass over a new message's headers that every publish pays for. It sets Sequenced, clears Due, and reports
// whether the message needs [Message.CheckSchedule], and whether its CC and BCC headers must be read. That reading reports a malformed
// table.
func (m *Message) ScanHeaders() (scheduled, copies bool) {
	m.Due, m.Sequenced = 0, false
	table, ok := m.Header.Headers()
	if !ok {
		return false, false
	}
	s := table.Scan()
	for s.Next() {
		switch string(s.Key()) {
		case HeaderCopies, HeaderBlindCopies:
			copies = true
		case headerDeliveryTime, headerDeliveryDelay:
			scheduled = true
		case HeaderSequence:
			m.Sequenced = true
		}
	}
	return scheduled, copies || s.Err() != nil
}
