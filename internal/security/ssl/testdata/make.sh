#!/bin/sh
# Creates the stores in this directory with OpenSSL 3 and Java's keytool. The keys are for tests only.
set -e
rm -f ./*.jks ./*.p12
openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj /CN=ca -days 36500
openssl req -newkey rsa:2048 -nodes -keyout key -utf8 -multivalue-rdn \
  -subj '/DC=com/C=CH/O=Müller, Söhne \+ Co/OU=a=b#1+UID=7/L= Bern /emailAddress=a@b.ch/CN=localhost' |
  openssl x509 -req -CA ca.pem -CAkey ca.key -days 36500 -out crt
{ cat ca.pem crt; openssl rsa -in key -traditional; } >pkcs1.pem
{ openssl pkcs8 -topk8 -in key -v2 aes-256-cbc -passout pass:keypass; cat crt ca.pem; } >aes.pem
{ openssl pkcs8 -topk8 -in key -v1 PBE-SHA1-3DES -passout pass:keypass; cat crt ca.pem; } >3des.pem
{ openssl req -x509 -key key -subj /CN=old -set_serial -5 -days 36500; cat ca.pem; } >negative.pem
openssl pkcs12 -export -inkey key -in crt -certfile ca.pem -name node -passout pass:storepass -out openssl.p12
openssl pkcs12 -export -nokeys -in ca.pem -passout pass:storepass -out unmarked.p12
from="-importkeystore -srckeystore openssl.p12 -srcstorepass storepass -srcalias node -deststorepass storepass"
keytool $from -destkeystore key.jks -deststoretype JKS -destkeypass keypass
keytool $from -destkeystore both.p12
trust="-importcert -noprompt -file ca.pem -alias ca -storepass storepass"
keytool $trust -keystore both.p12
keytool $trust -keystore trust.p12
keytool $trust -keystore trust.jks -storetype JKS
cat >Name.java <<'END'
import java.security.cert.*;
class Name {
    public static void main(String[] args) throws Exception {
        var c = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(System.in);
        System.out.write(c.getSubjectX500Principal().getName().getBytes("UTF-8"));
    }
}
END
java Name.java <crt >name.txt
rm ca.key key crt Name.java
