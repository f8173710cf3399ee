package selection

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
)

// matchBody applies --body-regexp.
func (f *Filter) matchBody(lsn segment.LSN) bool {
	matches := f.text.AnyText([]byte(f.source.BodyLike), func(text []byte) bool {
		if len(text) <= quick {
			return f.bodyLike.Match(text)
		}
		text = bytes.Clone(text)
		return !f.over && limited(f, "--body-regexp", lsn, func() bool { return f.bodyLike.Match(text) })
	})
	if !matches {
		f.text.Doubt()
	}
	return matches
}

// countUnread counts the current message if its tests needed a body that could not be read.
func (f *Filter) countUnread(lsn segment.LSN) {
	if reason := f.text.Unread(); reason != "" {
		f.CountUndecoded(lsn, reason)
	}
}

// CountUndecoded counts a body that the caller needed for a test of its own.
func (f *Filter) CountUndecoded(lsn segment.LSN, reason string) {
	f.undecoded.Count(uint64(lsn), reason)
}

// ForgetFailures resets [Filter.Undecoded], [Filter.Untold] and [Filter.Failed], for a caller that reads the same records again.
func (f *Filter) ForgetFailures() {
	if f.undecoded, f.outcomes.untold = (api.Undecoded{}), (Untold{}); f.where != nil {
		f.where.failed, f.where.err = 0, nil
	}
}

// Undecoded counts the bodies that a test needed, but that could not be decoded.
func (f *Filter) Undecoded() api.Undecoded {
	if f == nil {
		return api.Undecoded{}
	}
	return f.undecoded
}
