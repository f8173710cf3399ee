package transfer

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

func (b *fileBroker) clean(requeue bool) error {
	files, journals, waiting, err := b.listFiles()
	for _, journal := range journals {
		err = cmp.Or(err, b.retry(func(conn fileConn) error { return conn.delete(journal) }))
	}
	if err != nil {
		return err
	} else if len(files) == 0 && !b.asJSON {
		return b.printf("%s has no pieces\n", display.Name(b.queue))
	}
	for _, a := range files {
		var result string
		err := b.retry(func(conn fileConn) (err error) {
			result, err = b.cleanFile(conn, &a, waiting, requeue)
			return err
		})
		if err == nil {
			err = b.report(a, result, "%s (%s): %s\n", display.Name(a.Name), units.RoundSize(a.Size), result)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listFiles returns the files that have pieces, the journals of senders, and whether the queue has messages.
func (b *fileBroker) listFiles() (files []announcement, journals []string, waiting bool, err error) {
	api := b.via
	if api == nil {
		if api, err = b.chosen.Connect(); err != nil {
			return nil, nil, false, err
		}
	}
	var queues []struct {
		Name      string
		Messages  int
		Arguments map[string]any
	}
	err = api.Do(b.command.Context(), http.MethodGet, "/api/queues/"+url.PathEscape(b.address.VHost)+"?columns=name,messages,arguments", nil, &queues)
	for _, q := range queues {
		text, _ := q.Arguments[policy.ArgFile].(string)
		if a, ok := parseAnnouncement([]byte(text)); ok && a.Stream == q.Name && piecesName.FindStringSubmatch(q.Name)[1] == b.queue {
			files = append(files, a)
		}
		if name, ok := strings.CutSuffix(q.Name, journalSuffix); ok && isPiecesName(name) && piecesName.FindStringSubmatch(name)[1] == b.queue {
			journals = append(journals, q.Name)
		}
		waiting = waiting || q.Name == b.queue && q.Messages > 0
	}
	return files, journals, waiting, err
}

// cleanFile returns what has become of a file.
func (b *fileBroker) cleanFile(conn fileConn, a *announcement, waiting, requeue bool) (string, error) {
	if err := conn.tryLock(a.Stream); client.ClosedWith(err, amqp.ResourceLocked) {
		return "in use by a connection", nil
	} else if err != nil {
		return "", err
	}
	switch stored, err := conn.count(a.Stream); {
	case err != nil, stored < 0:
		return "received", err
	case stored < a.pieces():
		return "incomplete, and deleted", conn.delete(a.Stream)
	case waiting:
		return "complete", nil
	case !requeue:
		return "complete, but not in the queue; use --requeue, or delete the stream " + display.Name(a.Stream), nil
	}
	if err := cmp.Or(conn.ensure(b.queue), conn.do(&amqp.TxSelect{}, amqp.TxSelectOkID), conn.announce(b.queue, a)); err != nil {
		return "", err
	}
	return "requeued", conn.commit()
}
