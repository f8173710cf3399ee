package selector

import (
	"strings"
	"testing"
)

const colorTerm, weightTerm = `{'ident',<<"color">>}`, `{'ident',<<"weight">>}`

var terms = []struct {
	text string
	want outcome
}{
	{`'true'.`, yes},
	{` { 'not' , false } . `, yes},
	{`{'and',{'=',` + colorTerm + `,<<"red">>},{'>',` + weightTerm + `,2000}}.`, yes},
	{`{'or',{'<>',` + colorTerm + `,<<"red">>},{'<=',` + weightTerm + `,2.0E3}}.`, no},
	{`{'=',{'-',{'/',{'*',{'+',1,2},5},2},{'-',1}},{'+',8.5}}.`, yes},
	{`{'and',{'<',-1,1.0E-5},{'>=',1,1}}.`, yes},
	{`{'between',` + weightTerm + `,1,2500}.`, yes},
	{`{'not_between',` + weightTerm + `,1,2500}.`, no},
	{`{'in',` + colorTerm + `,[<<"">>,<<"red">>]}.`, yes},
	{`{'not_in',{'ident',<<"missing">>},[<<"red">>]}.`, unknown},
	{`{'like',{'ident',<<"uni">>},<<"hé_l%">>,'no_escape'}.`, yes},
	{`{'not_like',{'ident',<<"pat">>},<<"a\\_b">>,<<"\\">>}.`, no},
	{`{'not_null',{'ident',<<"a\"b">>}}.`, yes},
	{`{'is_null',{'ident',<<"type">>}}.`, yes}, // only a property has this name
	{`{'is_null',{'ident',<<"body.total">>}}.`, yes},

	{``, refused},
	{`true`, refused},
	{`true. true.`, refused},
	{`{'xor',true,true}.`, refused},
	{`{'not',true,true}.`, refused},
	{`{'=',1}.`, refused},
	{`{'ident',<<"a\`, refused},
	{`{'like',` + colorTerm + `,<<"a">>,<<"ab">>}.`, refused},
}

func TestErlangTerms(t *testing.T) {
	for _, c := range terms {
		s, err := ParseErlang(c.text)
		if got := outcomeOf(s, err, sample); got != c.want {
			t.Errorf("%s is %s, want %s (error: %v)", c.text, got, c.want, err)
		}
	}
}

func TestErlangTermLimits(t *testing.T) {
	nested := func(depth int) string {
		return strings.Repeat("{'or',", depth) + "true" + strings.Repeat(",false}", depth) + "."
	}
	for text, want := range map[string]outcome{
		nested(maxTermDepth):                         yes,
		nested(maxTermDepth + 1):                     refused,
		"true." + strings.Repeat(" ", maxTermLength): refused,
	} {
		s, err := ParseErlang(text)
		if got := outcomeOf(s, err, sample); got != want {
			t.Errorf("a term of %d bytes is %s, want %s (error: %v)", len(text), got, want, err)
		}
	}
}
