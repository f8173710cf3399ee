package republish

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/tools/archive"
)

// ErrHeaderTooLarge matches the error for a message whose properties exceed the broker's frame size.
var ErrHeaderTooLarge = errors.New("too large")

// largeMessage is a message with a larger body than all before it. Only such a message can be the first to exceed a broker's limit.
type largeMessage struct {
	size int
	name string
}

// fit returns a content header that the broker takes, or an error that names the message. Brokers do not tell their limit for bodies, so
// fit notes the candidates for tooLarge.
func (s *Sender) fit(m *archive.Message, header []byte) ([]byte, error) {
	if n := len(s.largest); n == 0 || len(m.Body) > s.largest[n-1].size {
		s.largest = append(s.largest[max(0, n-s.config.Window):], largeMessage{len(m.Body), describe(m)})
	}
	if s.target.conn.CheckHeader(header) == nil {
		return header, nil
	}
	header = sections.WithoutCopy(header, header)
	if err := s.target.conn.CheckHeader(header); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", describe(m), ErrHeaderTooLarge, err)
	}
	return header, nil
}

// tooLarge names the message whose size a broker's error gives, or returns "".
func (s *Sender) tooLarge(text string) string {
	for _, m := range s.largest {
		if refusal.NamesSize(text, m.size) {
			return m.name
		}
	}
	return ""
}

func describe(m *archive.Message) string {
	name := client.Describe([]byte(m.Key), m.Header)
	if m.LSN != 0 {
		return fmt.Sprintf("record %d, %s", m.LSN, name)
	}
	return fmt.Sprintf("%s in queue %q", name, strings.Join(m.Queues, ", "))
}
