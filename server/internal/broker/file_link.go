package broker

import (
	"encoding/json"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// maxAnnouncement is above the size of a file's announcement, which has two names of up to 255 bytes.
const maxAnnouncement = 4 << 10

// linkAnnouncement links the message that announces a file to the stream with its pieces. The tools send it in a transaction.
//
// Erasing the message then erases the pieces. So it must be the announcement that the stream was declared with, and its publisher must be
// allowed to delete that stream anyway. No lock may be held.
func (c *Connection) linkAnnouncement(p *message.Message) {
	if string(p.Header.Shortstr(amqp.PropertyType)) != policy.FileType || p.Link.Exists() || p.Size() > maxAnnouncement {
		return
	}
	var announcement struct{ Stream string }
	body := slices.Concat(p.Body...)
	if json.Unmarshal(body, &announcement) != nil {
		return
	}
	q := c.host.QueueNamed(announcement.Stream)
	if q != nil && q.Stream && q.Arguments[policy.ArgFile] == string(body) && c.MayUse(access.Configure, access.Queue(q.Name)) == nil {
		p.Link = segment.Link{Kind: segment.LinkFile, Original: segment.LSN(q.ID)}
	}
}
