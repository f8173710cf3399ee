package timeflag

import (
	"strings"
	"testing"
	"time"
)

func TestWhatPeopleTypeIsRead(t *testing.T) {
	zone := time.FixedZone("here", 2*60*60)
	now := time.Date(2026, 3, 1, 16, 30, 15, 0, zone)
	const layout = "2006-01-02T15:04:05.999Z07:00"
	for text, want := range map[string]string{
		"15:00":                         "2026-03-01T15:00:00+02:00",
		" 9:05 ":                        "2026-03-01T09:05:00+02:00",
		"15:04:05.123":                  "2026-03-01T15:04:05.123+02:00",
		"3:04pm":                        "2026-03-01T15:04:00+02:00",
		"12:00 AM":                      "2026-03-01T00:00:00+02:00",
		"15:00Z":                        "2026-03-01T15:00:00Z",
		"15:00 +0530":                   "2026-03-01T15:00:00+05:30",
		"yesterday 23:00":               "2026-02-28T23:00:00+02:00",
		"now":                           "2026-03-01T16:30:15+02:00",
		"10m":                           "2026-03-01T16:20:15+02:00",
		"-10m":                          "2026-03-01T16:20:15+02:00",
		"1h30m":                         "2026-03-01T15:00:15+02:00",
		"2d":                            "2026-02-27T16:30:15+02:00",
		"1d12h":                         "2026-02-28T04:30:15+02:00",
		"10 minutes ago":                "2026-03-01T16:20:15+02:00",
		"1 week":                        "2026-02-22T16:30:15+02:00",
		"2026-01-02":                    "2026-01-02T00:00:00+02:00",
		"yesterday":                     "2026-02-28T00:00:00+02:00",
		"today":                         "2026-03-01T00:00:00+02:00",
		"2026-01-02 15:04":              "2026-01-02T15:04:00+02:00",
		"2026-01-02T15:04":              "2026-01-02T15:04:00+02:00",
		"2026/1/2 15:04:05":             "2026-01-02T15:04:05+02:00",
		"2026-01-02T15:04:05Z":          "2026-01-02T15:04:05Z",
		"2026-01-02t15:04:05.123z":      "2026-01-02T15:04:05.123Z",
		"2026-01-02T15:04:05-07:00":     "2026-01-02T15:04:05-07:00",
		"2026-01-02 15:04:05,123 UTC":   "2026-01-02T15:04:05.123Z",
		"2026-01-02 15:04:05.123456+01": "2026-01-02T15:04:05.123+01:00",
		"@1767366245":                   "2026-01-02T17:04:05+02:00",
		"2026-01-02 24:00":              "2026-01-03T00:00:00+02:00",
	} {
		m, err := Parse(text, now)
		if got := m.First.Format(layout); err != nil || got != want {
			t.Errorf("%q: %s, want %s: %v", text, got, want, err)
		}
		if isDay := m.First != m.Last; isDay != (text == "2026-01-02" || text == "yesterday" || text == "today") {
			t.Errorf("%q: from %s to %s", text, m.First, m.Last)
		}
	}
	day, err := Parse("2026-01-02", now)
	if next := day.First.AddDate(0, 0, 1); err != nil || !day.Last.Before(next) || day.Last.Before(next.Add(-time.Millisecond)) {
		t.Errorf("a day ends at %s: %v", day.Last, err)
	}
}

func TestWhatIsNoTimeIsRefusedWithTheForms(t *testing.T) {
	now := time.Date(2026, 3, 1, 16, 30, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"": Forms, "soon": Forms, "5parsecs": Forms, "5": Forms, "10m 5x": Forms, "15": Forms, "+": Forms, "z": Forms, "1:2:3": Forms,
		"2026-02-30": "invalid date", "2026-13-01": "invalid date", "25:00": "invalid time of day", "15:60": "invalid time of day", "13:00pm": "invalid hour",
		"9999999999999999d": Forms, "@": Forms, "@99999999999999": Forms, "01/02/2026": Forms,
	} {
		if m, err := Parse(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v", text, m, err)
		}
	}
}
