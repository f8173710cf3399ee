package monitor

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// LoginsDown is the kind of finding for an auth backend that does not answer.
const LoginsDown = "logins-down"

// outageFor is how long an outage is reported after its last failed login. Only a login can show that it is over.
const outageFor = 10 * time.Minute

func loginOutages(outages map[string]access.Outage, now time.Time) (found []Finding) {
	for backend, o := range outages {
		if now.Sub(o.Last) < outageFor {
			found = append(found, Finding{
				Kind: LoginsDown, Urgent: true,
				Text:   fmt.Sprintf("the auth backend %s has checked no login since %s: %v", backend, o.Since.UTC().Format(time.RFC3339), o.Cause),
				Advice: "check the LDAP servers, their certificates and the search user; open connections and internal users are not affected",
			})
		}
	}
	return found
}
