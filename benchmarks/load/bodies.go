package load

import "slices"

// UseBodies makes each producer send these bodies in turn. There must be at least one. They arrive unchanged, with the stamp in a
// header. MQTT 3.1.1 has no headers, so there the stamp precedes the body.
func (w *Workload) UseBodies(bodies [][]byte, contentType string) {
	total := 0
	for _, body := range bodies {
		total += len(body)
	}
	w.Bodies, w.wholeBodies, w.contentType, w.Size = bodies, true, contentType, Bytes(total/len(bodies))
}

// stampInHeader reports whether stamps travel in a header instead of the body.
func (w *Workload) stampInHeader() bool { return w.Recording != nil || w.wholeBodies && !w.mqtt }

// encodeWhole appends a message with an unchanged body. The slot's body is the offset of its stamp.
func (w *Workload) encodeWhole(encode encoder, dst []byte, r route, body []byte) ([]byte, slot) {
	if !w.stampInHeader() {
		return encode(dst, r, slices.Concat(make([]byte, stampSize), body))
	}
	r.headers = withStampHeader(r.headers)
	buf, s := encode(dst, r, body)
	s.body = len(dst) + stampOffset(buf[len(dst):])
	return buf, s
}
