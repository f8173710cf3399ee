package access

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
)

// A login service does not say when a permission began. So the history of its users begins with their first login, which the broker keeps in
// the note "login.USER". No login waits for that note: until it is logged, the date is in memory. A date that is lost or forgotten is
// replaced by a later one, which only hides more.

const (
	loginNotes = notePrefix + "login."
	// maxLoginNotes bounds the notes, and the dates in memory. Beyond it, the users who have been away longest are forgotten.
	maxLoginNotes = 10_000
	// loginNoteAge is the age in ms at which a login renews its note, so that an active user is not forgotten.
	loginNoteAge = 24 * 60 * 60 * 1000
)

// loginDates are the times of a user's first login and of a recent one, in ms.
type loginDates struct{ first, recent int64 }

const loginDatesFormat = "[%d,%d]"

func parseLoginDates(note string) (d loginDates, ok bool) {
	if note == "" {
		return d, false
	}
	_, err := fmt.Sscanf(note, loginDatesFormat, &d.first, &d.recent)
	return d, err == nil
}

func loginNote(id Identity) string { return fmt.Sprintf("%s%016x", loginNotes, id.Hash()) }

// unloggedLogins holds the dates that the state lacks, by the name of their note. Its lock is a leaf.
type unloggedLogins struct {
	sync.Mutex
	dates map[string]loginDates
}

// loginDatesLocked finds the dates of a note. The caller holds c.logins.
func (c *Control) loginDatesLocked(note string) (loginDates, bool) {
	logged, isLogged := parseLoginDates(c.State().parameters[note])
	d, ok := c.logins.dates[note]
	if !ok {
		return logged, isLogged
	}
	if isLogged { // another group may have seen the user first
		d.first = min(d.first, logged.first)
	}
	return d, true
}

// NoteLogin records that a user of a login service has logged in. next is the time in ms from which a new user may read the history; the
// caller must wait for it if isNew. If toLog, the caller must see to [Control.LogLogins].
func (c *Control) NoteLogin(id Identity, next int64) (isNew, toLog bool) {
	if id.Backend == "" {
		return false, false
	}
	note := loginNote(id)
	c.logins.Lock()
	defer c.logins.Unlock()
	d, known := c.loginDatesLocked(note)
	if !known {
		d.first = next
	}
	if (!known || next-d.recent >= loginNoteAge) && len(c.logins.dates) < maxLoginNotes {
		if c.logins.dates == nil {
			c.logins.dates = make(map[string]loginDates)
		}
		c.logins.dates[note] = loginDates{d.first, next}
	}
	return !known, len(c.logins.dates) > 0
}

// LogLogins passes the notes that the state lacks to change, which must log and apply them. After an error, the next call tries again.
func (c *Control) LogLogins(change func(...Change) error) error {
	c.logins.Lock()
	due := make(map[string]loginDates, len(c.logins.dates))
	for note := range c.logins.dates {
		due[note], _ = c.loginDatesLocked(note)
	}
	c.logins.Unlock()
	if len(due) == 0 {
		return nil
	}
	if err := change(c.State().loginChanges(due)...); err != nil {
		return err
	}
	c.logins.Lock()
	defer c.logins.Unlock()
	maps.DeleteFunc(c.logins.dates, func(note string, _ loginDates) bool { _, logged := due[note]; return logged })
	return nil
}

// loginChanges returns the changes that store some dates, and that keep the notes within their bound.
func (s *State) loginChanges(due map[string]loginDates) (changes []Change) {
	var others []string
	for note := range s.notes(loginNotes) {
		if _, renewed := due[note]; !renewed {
			others = append(others, note)
		}
	}
	if excess := len(others) + len(due) - maxLoginNotes; excess > 0 {
		recent := make(map[string]int64, len(others))
		for _, note := range others {
			d, _ := parseLoginDates(s.parameters[note])
			recent[note] = d.recent
		}
		slices.SortFunc(others, func(a, b string) int { return cmp.Or(cmp.Compare(recent[a], recent[b]), cmp.Compare(a, b)) })
		for _, note := range others[:excess] {
			changes = append(changes, ClearParameter{note})
		}
	}
	for _, note := range slices.Sorted(maps.Keys(due)) {
		changes = append(changes, SetParameter{Parameter{note, fmt.Sprintf(loginDatesFormat, due[note].first, due[note].recent)}})
	}
	return changes
}

// firstLogin returns the time in ms at which the history begins for a user of a login service. An unknown user has none.
func (c *Control) firstLogin(id Identity) int64 {
	c.logins.Lock()
	defer c.logins.Unlock()
	if d, known := c.loginDatesLocked(loginNote(id)); known {
		return d.first
	}
	return math.MaxInt64
}
