# A process that serves one port: ports_node.pl PORT GENESIS_TIME
# It serves the height at /, and a metric at /stats. Any other request gets its own header as a JSON-RPC result.
my ($port, $genesis_time) = @ARGV;
my ($af_inet, $sock_stream) = (2, 1);
socket(my $server, $af_inet, $sock_stream, 0) or die $!;
bind($server, pack('S n x12', $af_inet, $port)) or die $!;
listen($server, 64) or die $!;
$SIG{PIPE} = 'IGNORE';
$SIG{TERM} = sub { exit };
$/ = "\r\n\r\n";
while (accept(my $client, $server)) {
    my $header = <$client> =~ tr/\r\n/ /r;
    read($client, my $request, $1) if $header =~ /content-length: (\d+)/i;
    my (undef, $path) = split ' ', $header;
    my $body = $path eq '/' ? time - $genesis_time : $path eq '/stats' ? "port $port\n" : qq({"result": "$port $header"});
    print $client "HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\nContent-Length: ", length $body, "\r\n\r\n$body";
    close $client;
}
