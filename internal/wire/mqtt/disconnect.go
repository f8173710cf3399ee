package mqtt

// Disconnect is a DISCONNECT, or an AUTH, which has the same fields. In 3.x they are empty.
type Disconnect struct {
	Code       ReasonCode
	Properties Properties
}

// ParseDisconnect reads a DISCONNECT or an AUTH.
func ParseDisconnect(p Packet, v Version) (d Disconnect, err error) {
	r := reader{rest: p.Body, of: p.Type}
	if v == V5 && len(r.rest) > 0 {
		d.Code = ReasonCode(r.uint8("the reason code"))
		if len(r.rest) > 0 {
			d.Properties = r.properties(p.Type)
		}
	}
	return d, r.end()
}

// AppendDisconnect appends a DISCONNECT.
func AppendDisconnect(dst []byte, v Version, d *Disconnect) []byte {
	start := len(dst)
	dst = begin(dst, DISCONNECT, 0)
	if v == V5 && (d.Code != Success || len(d.Properties) > 0) {
		if dst = append(dst, byte(d.Code)); len(d.Properties) > 0 {
			dst = d.Properties.appendTo(dst)
		}
	}
	return end(dst, start)
}
