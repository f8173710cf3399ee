package admin

import (
	"net/http"

	"github.com/millrace-mq/millrace/internal/api"
)

// maxWarnings limits the warnings in one response.
const maxWarnings = 10

// warnOfSkipped names the harmless parts of an export that an import has left out.
func (r *request) warnOfSkipped(h http.Header) {
	for _, line := range r.skipped[:min(len(r.skipped), maxWarnings)] {
		h.Add(api.WarningHeader, "skipped: "+line)
	}
	if more := len(r.skipped) - maxWarnings; more > 0 {
		h.Add(api.WarningHeader, "more parts were skipped; the broker's log names them")
	}
}
