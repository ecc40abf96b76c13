# One process of a mock node that makes one block a second: two_processes.pl PORT GENESIS_TIME [VERSION]
my ($port, $genesis_time, $version) = @ARGV;
$version //= 'old';
$| = 1;
$SIG{PIPE} = 'IGNORE';
$SIG{TERM} = sub {
    print $version eq 'faulty' ? "panic: closed twice\n" : "$port stops\n";
    exit 2;
};

my ($af_inet, $sock_stream, $sol_socket, $so_reuseaddr) = (2, 1, 1, 2);
socket(my $server, $af_inet, $sock_stream, 0) or die $!;
setsockopt($server, $sol_socket, $so_reuseaddr, 1) or die $!;
bind($server, pack('S n x12', $af_inet, $port)) or die $!;
listen($server, 64) or die $!;
print "\e[32m$port\e[0m runs $version\n";
$/ = "\r\n\r\n";
while (accept(my $client, $server)) {
    my $body = <$client> =~ m{^GET /version} ? qq("$port-$version") : time - $genesis_time;
    print $client "HTTP/1.0 200 OK\r\nConnection: close\r\nContent-Length: ", length $body, "\r\n\r\n$body";
    close $client;
}
