package amqp1

// SASLMechanisms offers the ways to log in.
type SASLMechanisms struct {
	Mechanisms []Symbol
}

// Code implements [Performative].
func (*SASLMechanisms) Code() Code { return CodeSASLMechanisms }

// Append implements [Performative].
func (m *SASLMechanisms) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeSASLMechanisms)
	w.symbols(m.Mechanisms)
	return w.end()
}

func (m *SASLMechanisms) decode(f *fields) {
	f.need("sasl-server-mechanisms")
	m.Mechanisms = f.symbols("sasl-server-mechanisms")
}

// SASLInit chooses a mechanism.
type SASLInit struct {
	Mechanism       Symbol
	InitialResponse []byte // nil if it is absent
	Hostname        string
}

// Code implements [Performative].
func (*SASLInit) Code() Code { return CodeSASLInit }

// Append implements [Performative].
func (i *SASLInit) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeSASLInit)
	w.symbol(i.Mechanism)
	w.binary(i.InitialResponse)
	w.string(i.Hostname)
	return w.end()
}

func (i *SASLInit) decode(f *fields) {
	f.need("mechanism")
	i.Mechanism = f.symbol("mechanism")
	i.InitialResponse = f.binary("initial-response")
	i.Hostname = f.string("hostname")
}

// SASLChallenge asks for a response.
type SASLChallenge struct {
	Challenge []byte
}

// Code implements [Performative].
func (*SASLChallenge) Code() Code { return CodeSASLChallenge }

// Append implements [Performative].
func (c *SASLChallenge) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeSASLChallenge)
	w.add(AppendBinary(w.b, c.Challenge))
	return w.end()
}

func (c *SASLChallenge) decode(f *fields) {
	f.need("challenge")
	c.Challenge = f.binary("challenge")
}

// SASLResponse answers a challenge.
type SASLResponse struct {
	Response []byte
}

// Code implements [Performative].
func (*SASLResponse) Code() Code { return CodeSASLResponse }

// Append implements [Performative].
func (r *SASLResponse) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeSASLResponse)
	w.add(AppendBinary(w.b, r.Response))
	return w.end()
}

func (r *SASLResponse) decode(f *fields) {
	f.need("response")
	r.Response = f.binary("response")
}

// The results of a login.
const (
	SASLOK = iota
	SASLAuth
	SASLSys
	SASLSysPerm
	SASLSysTemp
)

// SASLOutcome ends a login.
type SASLOutcome struct {
	Result         uint8
	AdditionalData []byte
}

// Code implements [Performative].
func (*SASLOutcome) Code() Code { return CodeSASLOutcome }

// Append implements [Performative].
func (o *SASLOutcome) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeSASLOutcome)
	w.ubyte(Some(o.Result))
	w.binary(o.AdditionalData)
	return w.end()
}

func (o *SASLOutcome) decode(f *fields) {
	f.need("code")
	o.Result = f.choice("code", SASLSysTemp).Value
	o.AdditionalData = f.binary("additional-data")
}
