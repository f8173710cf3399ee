package access

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Session identifies a login to the console.
type Session struct {
	User Identity
	// Ends is when the session expires. Its nanoseconds tell the sessions of a user apart.
	Ends time.Time
}

// A logout is the note "logout.USER.ENDS", which stays until the session would have expired. The note "logout.USER" ends all sessions of
// the user up to the time in its value.
const (
	logoutNotes = notePrefix + "logout."
	// maxLogouts bounds the notes of one user. Beyond it, a logout also ends the user's oldest sessions.
	maxLogouts = 64
)

func (s Session) userNote() string { return fmt.Sprintf("%s%016x", logoutNotes, s.User.Hash()) }
func (s Session) note() string     { return fmt.Sprintf("%s.%d", s.userNote(), s.Ends.UnixNano()) }

// LoggedOut reports whether a session was ended.
func (s *State) LoggedOut(session Session) bool {
	_, ended := s.parameters[session.note()]
	return ended || session.Ends.UnixNano() <= nanoseconds(s.parameters[session.userNote()])
}

// LogOut returns the changes that end a session, and that clear the notes of expired ones.
func (s *State) LogOut(session Session, now time.Time) (changes []Change) {
	if s.LoggedOut(session) {
		return nil
	}
	var own []string
	for name, ends := range s.notes(logoutNotes) {
		if nanoseconds(ends) < now.UnixNano() {
			changes = append(changes, ClearParameter{name})
		} else if strings.HasPrefix(name, session.userNote()+".") {
			own = append(own, name)
		}
	}
	if len(own) >= maxLogouts {
		oldest := slices.Min(own) // the times have the same number of digits
		upTo := max(nanoseconds(s.parameters[oldest]), nanoseconds(s.parameters[session.userNote()]))
		changes = append(changes, ClearParameter{oldest}, SetParameter{Parameter{session.userNote(), strconv.FormatInt(upTo, 10)}})
	}
	return append(changes, SetParameter{Parameter{session.note(), strconv.FormatInt(session.Ends.UnixNano(), 10)}})
}

// nanoseconds parses the value of a note. It returns 0 for a missing one.
func nanoseconds(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64)
	return n
}
