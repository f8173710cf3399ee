// Package timeflag parses the times that users type: a time of day, an age, a date, or RFC 3339 with or without a zone.
// Every time flag uses it, so all accept the same forms. It reads no clock and does not parse LSNs. The caller passes the
// current time, whose location is the default zone.
//
//	m, err := timeflag.Parse("15:04", time.Now())
//	from, to := m.First, m.Last
package timeflag
