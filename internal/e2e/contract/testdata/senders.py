#!/usr/bin/python3
"""Writes senders.json, the bodies of the table "find" that other languages' libraries make. It needs node, php and python3-avro.

    ./senders.py > senders.json
"""
import base64, bz2, gzip, io, json, subprocess, warnings, zipfile, zlib

import avro.datafile, avro.io, avro.schema

ORDER = {'customer': "O'Brien&Müller+App\\Jobs/«4711»", 'currency': 'EUR'}
ESCAPED, PLAIN = json.dumps(ORDER), json.dumps(ORDER, ensure_ascii=False)
bodies = []


def add(name, body, content_type='application/json', **labels):
    bodies.append({'name': name, 'type': content_type, **labels, 'body': base64.b64encode(body).decode()})


def run(*command):
    return subprocess.run(command, input=PLAIN.encode(), capture_output=True, check=True).stdout


def node(expression):
    return run('node', '-e', f'const text = JSON.stringify(JSON.parse(fs.readFileSync(0))); process.stdout.write({expression})')


def zipped(data):
    with zipfile.ZipFile(out := io.BytesIO(), 'w', zipfile.ZIP_DEFLATED) as archive:
        archive.writestr(zipfile.ZipInfo('amqp'), data, zipfile.ZIP_DEFLATED)
    return out.getvalue()


def container():
    warnings.simplefilter('ignore')
    rate = {'type': 'bytes', 'logicalType': 'decimal', 'precision': 2, 'scale': 4}
    fields = [{'name': name, 'type': 'string'} for name in ORDER] + [{'name': 'rate', 'type': ['null', rate]}]
    schema = avro.schema.parse(json.dumps({'type': 'record', 'name': 'Order', 'fields': fields}))
    writer = avro.datafile.DataFileWriter(out := io.BytesIO(), avro.io.DatumWriter(), schema)
    writer.append({**ORDER, 'rate': None})
    writer.flush()
    return out.getvalue()


add('python', ESCAPED.encode())
add('python-latin-1', PLAIN.encode('latin-1'), encoding='latin-1')
add('python-unlabelled-latin-1', PLAIN.encode('latin-1'))
add('python-utf-16', PLAIN.encode('utf-16'), 'application/json; charset=utf-16')
add('python-utf-32', PLAIN.encode('utf-32'), 'application/json; charset=utf-32')
add('like-java-utf-16', b'\xfe\xff' + PLAIN.encode('utf-16-be'), 'application/json; charset=UTF-16')
add('like-dotnet-unicode', PLAIN.encode('utf-16-le'), '')
add('python-gzip', gzip.compress(ESCAPED.encode(), mtime=0), encoding='gzip')
add('python-unlabelled-gzip', gzip.compress(ESCAPED.encode(), mtime=0), '')
add('python-zlib', zlib.compress(ESCAPED.encode()), encoding='zlib')
add('python-bzip2', bz2.compress(ESCAPED.encode()), encoding='bzip2')
add('like-celery-gzip', zlib.compress(ESCAPED.encode()), encoding='utf-8', compression='application/x-gzip')
add('like-celery-bzip2', bz2.compress(ESCAPED.encode()), encoding='utf-8', compression='application/x-bz2')
add('like-celery-brotli', node('zlib.brotliCompressSync(text)'), encoding='utf-8', compression='application/x-brotli')
add('like-spring-gzip', gzip.compress(PLAIN.encode(), mtime=0), encoding='gzip:UTF-8')
add('like-spring-deflate', zlib.compress(PLAIN.encode('latin-1')), encoding='deflate, ISO-8859-1')
add('like-spring-zip', zipped(PLAIN.encode()), encoding='zip:UTF-8')
add('node', node('text'))
add('node-brotli', node('zlib.brotliCompressSync(text)'), encoding='br')
add('node-raw-deflate', node('zlib.deflateRawSync(text)'), encoding='deflate')
add('php', run('php', '-r', 'echo json_encode(json_decode(stream_get_contents(STDIN)), JSON_HEX_APOS | JSON_HEX_AMP);'))
add('avro-with-an-invalid-logical-type', container(), 'avro/binary', binary=True)
print('[\n' + ',\n'.join(map(json.dumps, bodies)) + '\n]')
