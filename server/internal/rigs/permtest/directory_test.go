package permtest

import (
	"net"
	"testing"

	ber "github.com/go-asn1-ber/asn1-ber"
)

// directoryPassword is the password of every name in the directory.
const directoryPassword = "known to the directory"

// startDirectory returns the URL of an LDAP server that answers one bind on each connection. Package e2e tests a real one.
func startDirectory(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go answerBind(c)
		}
	}()
	return "ldap://" + listener.Addr().String()
}

func answerBind(c net.Conn) {
	const success, invalidCredentials = 0, 49
	defer c.Close()
	request, err := ber.ReadPacket(c)
	if err != nil {
		return
	}
	id, result := request.Children[0].Data.Bytes()[0], byte(invalidCredentials)
	if request.Children[1].Children[2].Data.String() == directoryPassword {
		result = success
	}
	_, _ = c.Write([]byte{0x30, 12, 2, 1, id, 0x61, 7, 10, 1, result, 4, 0, 4, 0}) // RFC 4511, 4.2.2; the broker reports a failure
	_, _ = ber.ReadPacket(c)                                                       // until it hangs up
}
