package main

import (
	"time"

	"github.com/spf13/pflag"
)

// defaultMQTT is the standard MQTT port on localhost.
const defaultMQTT = "127.0.0.1:1883"

// declareMQTT declares the MQTT flags.
func (f *serveFlags) declareMQTT(flags *pflag.FlagSet) {
	m := &f.cfg.MQTT
	flags.StringVar(&f.mqtt, "mqtt", defaultMQTT, "`addresses` to listen on for MQTT, separated by commas, or none")
	flags.StringVar(&m.TLSListen, "mqtt-tls", "", "`address` for MQTT over TLS, usually port 8883")
	flags.StringVar(&m.WebSocketListen, "mqtt-ws", "", "`address` for MQTT over WebSocket (any path), usually port 15675")
	flags.BoolVar(&m.ProxyProtocol, "mqtt-proxy-protocol", false, "require a PROXY protocol header on all MQTT ports")
	flags.StringVar(&m.VHost, "mqtt-vhost", "/", "virtual host for MQTT clients, unless they log in as VHOST:USER")
	flags.BoolVar(&m.NoAnonymous, "mqtt-no-anonymous", false, "refuse MQTT clients that send no user name")
	flags.BoolVar(&m.CertificateLogin, "mqtt-cert-login", false, "log in MQTT clients that send no user name by their TLS certificate")
	flags.DurationVar(&m.MaxSessionExpiry, "mqtt-session-expiry", 0, "maximum time to keep the session of an offline MQTT client; 0 means no limit")
	flags.StringVar(&m.WebSocketTLSListen, "mqtt-wss", "", "`address` for MQTT over WebSocket with TLS, usually port 15676")
	flags.StringSliceVar(&m.WebSocketOrigins, "mqtt-ws-origins", nil, "`origins` allowed to connect over WebSocket, such as https://shop.example; by default all are")
	flags.StringVar(&m.Exchange, "mqtt-exchange", "amq.topic", "topic exchange that MQTT clients publish and subscribe to")
	flags.StringVar(&m.AnonymousUser, "mqtt-anonymous-user", "guest", "user that anonymous MQTT clients log in as")
	flags.StringVar(&m.AnonymousPassword, "mqtt-anonymous-pass", "guest", "password of --mqtt-anonymous-user")
	flags.BoolVar(&m.PlainUserNames, "mqtt-plain-user-names", false, "treat a colon as part of an MQTT user name, not as VHOST:USER")
	flags.StringVar(&m.ClientIDFrom, "mqtt-cert-client-id", "", "certificate `field` that the MQTT client ID must match: distinguished_name, common_name or subject_alternative_name")
	flags.StringVar(&m.Unauthorized, "mqtt-unauthorized", "auto", "`action` on an unauthorized MQTT request: auto (send an error code if possible, otherwise disconnect), close or drop")
	flags.BoolVar(&m.AdmitUnknownUsers, "mqtt-admit-unknown-users", false, "treat an MQTT client whose user does not exist as anonymous")
	flags.BoolVar(&m.MosquittoLogins, "mqtt-mosquitto-logins", false, "prefer an MQTT client's certificate to its user name, and answer a failed login with 'not authorized'")
	flags.BoolVar(&m.OpenSubscriptions, "mqtt-open-subscriptions", false, "accept any MQTT filter, even for $SYS, and deliver the topics that the user may read")
	flags.BoolVar(&m.SkipOfflineQoS0, "mqtt-skip-offline-qos0", false, "do not keep QoS 0 messages for offline MQTT clients")
	flags.BoolVar(&m.SkipFullSessions, "mqtt-skip-full-sessions", false, "apply a session's limit with reject-publish only while its MQTT client is offline, and refuse no publisher for it")
	flags.BoolVar(&m.UpgradeQoS, "mqtt-upgrade-qos", false, "send each message with the QoS of its subscription, even if it was published with a lower one")
	flags.StringVar(&m.OverlapCopies, "mqtt-overlap-copies", "none", "MQTT `clients` that get a copy of a message for each matching subscription: none, 5.0 or all")
	flags.StringVar(&m.SN.Addresses, "mqtt-sn", "", "UDP `addresses` for MQTT-SN, which has no login or encryption")
	flags.StringVar(&m.SN.User, "mqtt-sn-user", "", "`user` that all MQTT-SN clients log in as")
	flags.StringVar(&m.SN.Password, "mqtt-sn-pass", "", "`password` of --mqtt-sn-user")
	flags.StringSliceVar(&m.SN.Topics, "mqtt-sn-topics", nil, "predefined `topics` of MQTT-SN, as ID=TOPIC")
	flags.IntVar(&m.Prefetch, "mqtt-prefetch", 100, "maximum unacked QoS 1 and 2 messages sent to an MQTT client")
	flags.IntVar(&m.ReceiveMaximum, "mqtt-receive-maximum", 1024, "maximum unacked QoS 1 and 2 messages accepted from an MQTT client")
	flags.IntVar(&m.TopicAliases, "mqtt-topic-aliases", 16, "maximum topic aliases per MQTT connection and direction")
	flags.IntVar(&m.MaxConnections, "mqtt-max-connections", 0, "maximum connected MQTT clients; 0 means no limit")
	flags.IntVar(&m.WebSocketMaxConnections, "mqtt-ws-max-connections", 0, "maximum connections to each port for MQTT over WebSocket; 0 means no limit")
	flags.IntVar(&m.MaxRetained, "mqtt-max-retained", 0, "maximum retained messages per virtual host; 0 means no limit")
	flags.IntVar(&m.MaxSubscriptions, "mqtt-max-subscriptions", 100_000, "maximum subscriptions per MQTT session")
	flags.DurationVar(&m.MaxKeepAlive, "mqtt-max-keep-alive", 0, "maximum keep-alive for MQTT 5.0 clients; 0 means no limit")
	flags.DurationVar(&m.LoginTimeout, "mqtt-login-timeout", 10*time.Second, "time allowed for an MQTT client to send CONNECT")
	flags.DurationVar(&m.SysInterval, "mqtt-sys-interval", 10*time.Second, "interval between updates of the $SYS topics; 0 disables them")
	flags.DurationVar(&m.WillGrace, "mqtt-will-grace", 30*time.Second, "time for MQTT clients to reconnect after a leader change before their wills are published; 0 disables it")
	flags.StringVar(&m.ResponsePrefix, "mqtt-response-prefix", "", "response topic `prefix` offered to MQTT 5.0 clients that request one")
}
