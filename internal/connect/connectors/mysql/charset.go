package mysql

import (
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// charsetDecoder returns a function that converts text in one of the server's character sets to UTF-8, and replaces
// invalid bytes. It returns nil if the character set is not supported.
func charsetDecoder(charset string) func(string) string {
	charset = strings.ToLower(charset)
	switch charset {
	case "", "utf8", "utf8mb3", "utf8mb4", "ascii", "binary":
		return func(text string) string { return strings.ToValidUTF8(text, "\ufffd") }
	}
	e := encodings()[charset]
	if e == nil {
		return nil
	}
	decoder := e.NewDecoder()
	return func(text string) string {
		decoded, _ := decoder.String(text) // These decoders do not fail.
		return decoded
	}
}

func encodings() map[string]encoding.Encoding {
	utf16 := unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	return map[string]encoding.Encoding{
		"latin1": charmap.Windows1252, "latin2": charmap.ISO8859_2, "latin5": charmap.ISO8859_9,
		"latin7": charmap.ISO8859_13, "greek": charmap.ISO8859_7, "hebrew": charmap.ISO8859_8,
		"cp1250": charmap.Windows1250, "cp1251": charmap.Windows1251, "cp1256": charmap.Windows1256,
		"cp1257": charmap.Windows1257, "cp850": charmap.CodePage850, "cp852": charmap.CodePage852,
		"cp866": charmap.CodePage866, "koi8r": charmap.KOI8R, "koi8u": charmap.KOI8U, "macroman": charmap.Macintosh,
		"tis620": charmap.Windows874, "big5": traditionalchinese.Big5, "euckr": korean.EUCKR,
		"gb2312": simplifiedchinese.GBK, "gbk": simplifiedchinese.GBK, "gb18030": simplifiedchinese.GB18030,
		"sjis": japanese.ShiftJIS, "cp932": japanese.ShiftJIS, "ujis": japanese.EUCJP, "eucjpms": japanese.EUCJP,
		"ucs2": utf16, "utf16": utf16, "utf16le": unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM),
		"utf32": utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM),
	}
}
