services:
  a:
    image: a
    tty: yes
    environment:
      YES: yes
      NO: no
      ON: on
      OFF: off
      T: true
      TT: True
      TTT: TRUE
      F: false
      N1: null
      N2: ~
      N3:
      OCT: 0644
      OCT2: 0o644
      HEX: 0x1F
      BIN: 0b11
      UNDER: 1_000
      SEX: 12:30:45
      SEX2: 22:22
      EXP: 1e3
      EXP2: 1.5e+10
      F1: 1.0
      F2: 1.10
      F3: .5
      F4: 10.
      BIG: 12345678901234567890
      PLUS: +5
      VER: 3.10
      STR: "007"
      EQ: =
      MERGEK: "<<"
      TILDE: "~"
      EMPTYQ: ""
      MULTI: |
        line1
        line2
      FOLD: >-
        a
        b

        c
      TAB: "a\tb"
      UNI: "\u00e9 ☃"
      COLON: a:b
      HASH: a#b
