package settings

// stompTranslations has the keys of RabbitMQ's two STOMP plugins.
var stompTranslations = []translation{
	{"stomp.listeners.tcp", "stomp", none},
	{"stomp.listeners.tcp.*", "stomp", listener},
	{"stomp.listeners.ssl", "stomp-tls", none},
	{"stomp.listeners.ssl.*", "stomp-tls", listener},
	{"stomp.default_user", "stomp-anonymous-user", nil},
	{"stomp.default_pass", "stomp-anonymous-pass", notEncrypted},
	{"stomp.default_vhost", "stomp-vhost", nil},
	{"stomp.default_topic_exchange", "stomp-exchange", nil},
	{"stomp.ssl_cert_login", "stomp-cert-login", nil},
	{"stomp.proxy_protocol", "stomp-proxy-protocol", nil},
	{"web_stomp.port", "stomp-ws", unless("web_stomp.tcp.port", httpPort)},
	{"web_stomp.tcp.listener", "stomp-ws", httpPort},
	{"web_stomp.tcp.port", "stomp-ws", httpPort},
	{"web_stomp.tcp.ip", "stomp-ws", httpPort},
	{"web_stomp.ssl.listener", "stomp-wss", httpPort},
	{"web_stomp.ssl.port", "stomp-wss", httpPort},
	{"web_stomp.ssl.ip", "stomp-wss", httpPort},
	{"web_stomp.ssl.certfile", "tls-cert", sharedFile},
	{"web_stomp.ssl.keyfile", "tls-key", sharedFile},
	{"web_stomp.ssl.cacertfile", "tls-ca", sharedFile},
	{"web_stomp.allow_origins.*", "stomp-ws-origins", listOf("web_stomp.allow_origins.*")},
}
