package load

import (
	"slices"

	"github.com/millrace-mq/millrace/benchmarks/internal/compose"
)

// UseBodies makes each producer send these bodies in turn. There must be at least one. They arrive unchanged, with the stamp in a
// header. MQTT 3.1.1 has no headers, so there the stamp precedes the body.
func (w *Workload) UseBodies(bodies [][]byte, contentType string) {
	total := 0
	for _, body := range bodies {
		total += len(body)
	}
	w.Bodies, w.WholeBodies, w.contentType, w.Size = bodies, true, contentType, Bytes(total/len(bodies))
}

// UseContent makes the keys, headers, properties and bodies come from templates.
func (w *Workload) UseContent(c *compose.Composer) error {
	w.content, w.Expiring, w.Delayed = c, c.Sets("expiration"), c.Sets("x-delay", "x-opt-delivery-delay", "x-opt-delivery-time")
	if w.hasArgument("x-message-groups") { // a group sends no more until its last message is acked
		w.Unordered, w.AckAfterRead = true, true
	}
	w.Unordered = w.Unordered || w.Delayed || c.Sets("priority")
	if !c.HasBody() {
		return nil
	}
	var sample compose.Message
	err := c.Compose(&sample, compose.Place{})
	w.UseBodies([][]byte{sample.Body}, w.contentType)
	return err
}

// stampInHeader reports whether stamps travel in a header instead of the body.
func (w *Workload) stampInHeader() bool {
	return w.Recording != nil || w.Existing != nil || w.WholeBodies && !w.mqtt
}

// encodeWhole appends a message with an unchanged body. The slot's body is the offset of its stamp.
func (w *Workload) encodeWhole(encode encoder, dst []byte, r route, body []byte) ([]byte, slot) {
	if !w.stampInHeader() {
		return encode(dst, r, slices.Concat(make([]byte, stampSize), body))
	}
	r.headers = withStampHeader(r.headers, w.mark())
	buf, s := encode(dst, r, body)
	s.body = len(dst) + stampOffset(buf[len(dst):], w.mark())
	return buf, s
}
