package definitions

import (
	"log/slog"
	"strings"
)

// UserChange says what applying definitions did to a user.
type UserChange struct {
	User string
	// Action is "created", "changed" or "deleted".
	Action string
	// Details names what was set, such as "password".
	Details []string
	// Expected is false if the change may have undone an operator's change.
	Expected bool
}

// LogUserChanges logs one line for each user that definitions have changed.
func LogUserChanges(logger *slog.Logger, changes []UserChange) {
	for _, c := range changes {
		log, attrs := logger.Warn, []any{"user", c.User}
		if c.Expected {
			log = logger.Info
		}
		if len(c.Details) > 0 {
			attrs = append(attrs, "set", strings.Join(c.Details, ", "))
		}
		log("definitions: user "+c.Action, attrs...)
	}
}
