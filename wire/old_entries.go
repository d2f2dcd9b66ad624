package wire

// Below level 3, directives had no kind of their own. Old logs hold them in these encodings:
//
//	directive     looks like          session   first                  acked
//	UUID          a session's close   the UUID  "PXBFOUN", the step    0
//	Levels        a UUID              2^64-1    "PXBFOUN", step 1      version<<8 | level
//	ResultsReset  Levels              2^64-1    "PXBFOUN", step 1      1<<40 | version<<8 | level
//	Time          a session's close   2^64-1    "PXBTIME"              the time
//	TimeReset     a session's close   2^64-1    "PXBBACK"              the time
//	SaltedOpen    a session's open    0         "PXBSALT"              the salt
//
// A client that really closes a session sets first to 0.

const (
	noSession    SessionID = 1<<64 - 1
	foundingMark Seq       = 0x4e554f4642585000 // "\x00PXBFOUN"; the low byte holds a FoundingStep
	levelsMark   Seq       = foundingMark | Seq(FoundingOpen)
	timeMark     Seq       = 0x454d495442585000 // "\x00PXBTIME"
	resetMark    Seq       = 0x4b43414242585000 // "\x00PXBBACK"
	saltMark     Seq       = 0x544c415342585000 // "\x00PXBSALT"
	resultsReset Seq       = 1 << 40
)

// oldDirective decodes such a directive from a block without commands.
func (b Block) oldDirective() Directive {
	session, first, acked := b.Session(), b.First(), b.Acked()
	uuid := Directive{DirectiveUUID, uint64(session), uint8(first)}
	switch {
	case session == noSession && first == levelsMark && uint8(acked) != 0:
		d := Directive{DirectiveLevels, uint64(acked >> 8 & VersionMax), uint8(acked)}
		if acked&resultsReset != 0 {
			d.Kind = DirectiveResultsReset
		}
		return d
	case first&^0xff == foundingMark && uuid.valid():
		return uuid
	case session == noSession && first == timeMark:
		return Directive{Kind: DirectiveTime, Value: uint64(acked)}
	case session == noSession && first == resetMark:
		return Directive{Kind: DirectiveTimeReset, Value: uint64(acked)}
	case session == 0 && first == saltMark:
		return Directive{Kind: DirectiveSaltedOpen, Value: uint64(acked)}
	}
	return Directive{}
}
