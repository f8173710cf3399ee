package contract

var scopeCases = []defaultsCase{}
