package admin

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
	"github.com/millrace-mq/millrace/internal/units"
)

const (
	// A body's size limit depends on its endpoint: see bodyLimitOf.
	smallBody    = 64 << 10
	ordinaryBody = 1 << 20
	largeBody    = 20 << 20 // API-13

	// maxValues is how many JSON values a body may have, unless it lists objects to import or delete.
	maxValues = 20_000
	// minBulkValues is how many values such a list may have under any memory limit.
	minBulkValues = 100_000
	// maxJSONDepth is how deep a body may be nested. It leaves room for maxDepth inside a definitions file.
	maxJSONDepth = 100

	// byteCost estimates the copies of a body's byte, and valueCost a decoded value with the table that is made from it.
	byteCost  = 4
	valueCost = 512

	// discardTimeout is how long the unread body of a refused request is discarded.
	discardTimeout = 5 * time.Second
)

// bodyLimit bounds the body of an endpoint.
type bodyLimit struct {
	bytes int64
	bulk  bool // the number of values is bounded by the memory limit instead of maxValues
}

func bodyLimitOf(path string) bodyLimit {
	switch {
	case strings.HasPrefix(path, "/api/definitions"), path == "/api/all-configuration", path == "/api/users/bulk-delete":
		return bodyLimit{bytes: largeBody, bulk: true}
	case strings.HasSuffix(path, "/publish"), strings.HasSuffix(path, "/republish"), path == api.ErasePath: // groups send each other the erased records
		return bodyLimit{bytes: largeBody}
	case strings.HasSuffix(path, "/get/ack"): // it may list every message of a get
	case strings.HasPrefix(path, "/api/queues/{vhost}/{queue}/"), strings.HasSuffix(path, "/{limit}"), path == "/api/cluster-name":
		return bodyLimit{bytes: smallBody}
	}
	return bodyLimit{bytes: ordinaryBody}
}

func tooLarge(format string, args ...any) *failure {
	return &failure{http.StatusRequestEntityTooLarge, "bad_request", fmt.Sprintf(format, args...)}
}

// raw reads the body and converts it to UTF-8. It fails if the user's rights have ended meanwhile.
func (r *request) raw() ([]byte, error) {
	if r.bodyRead {
		return r.rawBody, r.rights.check()
	}
	limit := bodyLimitOf(r.path).bytes
	var data []byte
	for size := max(r.ContentLength, 0); ; size = min(max(2*size, 4<<10), limit) {
		if r.ContentLength > limit || int64(len(data)) > limit {
			return nil, tooLarge("the body is larger than %s, the limit of this endpoint", units.Size(limit))
		}
		room := int(size) + 1 - len(data) // one more byte, to see the end
		if err := r.memory.reserve(byteCost * int64(room)); err != nil {
			return nil, err
		}
		data = slices.Grow(data, room)
		for room > 0 {
			n, err := r.Body.Read(data[len(data) : len(data)+room])
			data, room = data[:len(data)+n], room-n
			if err == io.EOF && int64(len(data)) <= limit {
				r.bodyRead, r.rawBody = true, textfile.Decode(data)
				return r.rawBody, r.rights.check()
			}
			if err != nil && err != io.EOF {
				return nil, badRequest("the body is incomplete: " + err.Error())
			}
		}
	}
}

// admitJSON refuses a text that would take too much memory once it is decoded, and reserves that memory otherwise.
func (r *request) admitJSON(text []byte) error {
	if r.bodyAdmitted { // an action reads its body twice
		return nil
	}
	values, depth := measureJSON(text)
	limit, of := int64(maxValues), "of this endpoint"
	if bodyLimitOf(r.path).bulk {
		limit, of = math.MaxInt64, "derived from --memory-limit"
		if memory := r.api.Broker.Alarms().MemoryLimit(); memory > 0 {
			limit = max(memory/2/valueCost, minBulkValues) // half of the limit
		}
	}
	switch {
	case values > limit:
		return tooLarge("the body has more than %d JSON values, the limit %s", limit, of)
	case depth > maxJSONDepth:
		return badRequest(fmt.Sprintf("values are nested more than %d deep", maxDepth))
	}
	err := r.memory.reserve(values * valueCost)
	r.bodyAdmitted = err == nil && r.stage != 0
	return err
}

// measureJSON returns the number of values in a text, counting an empty list or object twice, and their greatest depth.
func measureJSON(text []byte) (values int64, deepest int) {
	values = 1
	depth, inString := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case inString:
			if c == '\\' {
				i++
			}
		case c == ',':
			values++
		case c == '[' || c == '{':
			values++
			depth++
			deepest = max(deepest, depth)
		case c == ']' || c == '}':
			depth--
		}
	}
	return values, deepest
}

// discardBody sends the answer and drops the rest of the body. Many clients read no answer until they have sent the whole body, and would
// see only a broken connection.
func discardBody(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(discardTimeout)) // a test's recorder has none
	if control.Flush() == nil {
		_, _ = io.CopyN(io.Discard, r.Body, 2*largeBody)
	}
}
